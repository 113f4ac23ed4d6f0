package ownnet

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// Check reports what tasks have done to the network namespaces that they own. examiner may be nil.
func Check(examiner trace.Examiner) doctor.Check {
	return func(ctx context.Context, n *doctor.Node, r *doctor.Report) {
		if v := n.View(); v != nil && examiner != nil {
			r.Add("own network", ownFindings(ctx, examiner, Places(v), v.Underlay.Addr, n.Full)...)
		}
	}
}

// ownFindings says what tasks have done to the network namespaces that they own. client is an
// address from which their published ports are tried. Without all, it leaves out the damage that the
// node reports as findings of tasks.
func ownFindings(ctx context.Context, examiner trace.Examiner, n trace.Node, client netip.Addr, all bool) (out []doctor.Finding) {
	damages, err := examiner.Examine(ctx, n, client, trace.Restricted)
	if err != nil {
		return []doctor.Finding{doctor.Warn("can't examine the tasks that own their network: "+err.Error(), "")}
	}
	for _, d := range damages {
		switch text := d.Task.Label + " " + d.Text; {
		case d.Harm == trace.Restricted:
			out = append(out, doctor.OK(text))
		case d.Harm == trace.Impaired:
			out = append(out, doctor.Warn(text, d.Hint))
		case all:
			out = append(out, doctor.Error(text, d.Hint))
		}
	}
	return out
}

// CutOff returns a function that finds out whether a task has made itself unreachable.
func CutOff(ctx context.Context, examiner trace.Examiner, v *spec.View) func(task string) *findings.Finding {
	wires := sync.OnceValue(func() []trace.Wire { return Places(v).Wires })
	return func(task string) *findings.Finding {
		if examiner == nil || v == nil {
			return nil
		}
		n := trace.Node{Wires: slices.DeleteFunc(slices.Clone(wires()), func(w trace.Wire) bool { return w.Task.Task != task })}
		damages, _ := examiner.Examine(ctx, n, v.Underlay.Addr, trace.Unreachable) // doctor shows the error
		if len(damages) == 0 {
			return nil
		}
		return &findings.Finding{Kind: findings.Own, Message: damages[0].Text, Hint: damages[0].Hint}
	}
}
