package agent

import (
	"context"
	"net/netip"

	"github.com/shoalnet/shoal/trace"
)

// ownFindings says what tasks have done to the network namespaces that they own. client is an
// address from which their published ports are tried.
func ownFindings(ctx context.Context, tracer trace.Walker, n trace.Node, client netip.Addr) (out []finding) {
	examiner, ok := tracer.(trace.Examiner)
	if !ok {
		return nil
	}
	damages, err := examiner.Examine(ctx, n, client)
	if err != nil {
		return []finding{{status: "warn", message: "can't examine the tasks that own their network: " + err.Error()}}
	}
	for _, d := range damages {
		switch d.Harm {
		case trace.Unreachable:
			out = append(out, finding{status: "error", message: d.Text, hint: d.Hint})
		case trace.Impaired:
			out = append(out, finding{status: "warn", message: d.Text, hint: d.Hint})
		default:
			out = append(out, finding{status: "ok", message: d.Text})
		}
	}
	return out
}
