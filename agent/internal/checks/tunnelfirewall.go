package checks

import (
	"context"
	"slices"
	"strconv"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// tunnelFindings reports a firewall that drops the packets of encrypted networks after WireGuard has decrypted them.
// They then come from an address inside of WireGuard, which a rule for the nodes' addresses doesn't match.
func tunnelFindings(ctx context.Context, tracer trace.Walker, v *spec.View, port int, host trace.Node) []doctor.Finding {
	if tracer == nil || v == nil {
		return nil
	}
	network := spec.TrialNetwork
	if i := slices.IndexFunc(v.Networks, spec.Network.SendsEncrypted); i >= 0 {
		network = v.Networks[i]
	} else if !v.HasTrial() {
		return nil
	}
	host.VXLANPort = port
	g := v.Encryption.Use
	self, known := v.Peer(v.Self)
	for _, p := range v.Peers {
		if _, ok := p.Keys.Of(g); !ok || !known || p.ID == v.Self || v.Meshed(p) {
			continue
		}
		from, to := spec.EncryptedAddr(p.Number, g).Addr().String(), spec.EncryptedAddr(self.Number, g).Addr().String()
		// The walk ends at the host, which is all that it knows. So the packet inside doesn't matter.
		r, err := tracer.Walk(ctx, &shoalv1.TraceRequest{Protocol: spec.UDP, Src: from, Dst: to,
			Tunnel: &shoalv1.TraceTunnel{From: from, To: to, Vni: network.WireVNI()}}, host)
		if err != nil || causeof.Trace(r).Code != cause.HostFirewall {
			return nil // one node stands for all
		}
		message := "packets of encrypted networks don't arrive after WireGuard has decrypted them: " + r.GetReason()
		return []doctor.Finding{blockedInside(port, message, r.GetHint())}
	}
	return nil
}

// blockedInside returns the warning that the host keeps decrypted packets from VXLAN's port.
func blockedInside(port int, message, hint string) doctor.Finding {
	return doctor.Warn(message, hint).Because(cause.PortBlocked, cause.Port, strconv.Itoa(port), cause.Encrypted, "true")
}
