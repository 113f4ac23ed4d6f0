package checks

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// outputFindings reports a rule that keeps the host's own packets from the egress links. These have link-local
// addresses, which the images of some clouds reject. routes says that the node runs the proxy.
func outputFindings(ctx context.Context, tracer trace.Walker, v *spec.View, routes bool, n trace.Node) []doctor.Finding {
	if tracer == nil || v == nil {
		return nil
	}
	const somePort = 40000
	for _, network := range v.Networks[:min(len(v.Networks), maxTraced)] {
		ends := network.Egress
		if !slices.ContainsFunc(network.Subnets, func(p netip.Prefix) bool { return p.Addr().Is4() }) {
			ends = network.Egress6
		}
		host, inside := ends()
		if network.Internal || network.OnLAN() || !routesTo(inside, host) {
			continue // the network has no egress link here
		}
		var effects []string
		var rule, hint string
		try := func(effect string, req *shoalv1.TraceRequest) {
			req.Protocol, req.SrcPort = spec.TCP, somePort
			r, err := tracer.Walk(ctx, req, n)
			if err != nil || causeof.Trace(r).Code != cause.HostFirewall || len(r.Steps) == 0 {
				return
			}
			if last := r.Steps[len(r.Steps)-1]; last.At == reserved.Output && (rule == "" || rule == last.Rule) {
				effects, rule, hint = append(effects, effect), last.Rule, r.Hint
			}
		}
		if routes {
			try("routes answer 502", &shoalv1.TraceRequest{Replica: "any", Dst: inside.String(), DstPort: somePort})
		}
		try("tasks get no answers from this node's programs",
			&shoalv1.TraceRequest{Outside: true, Src: inside.String(), Dst: host.String(), DstPort: somePort})
		if rule != "" {
			return []doctor.Finding{doctor.Warn(fmt.Sprintf("the host's firewall stops this node's own packets to its networks (%s), so %s",
				rule, strings.Join(effects, ", and ")), hint).Because(cause.HostFirewall)}
		}
	}
	return nil
}
