package agent

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/findings"
	"github.com/shoalnet/shoal/spec"
)

// Probe checks the path to another node now: the regular probes notice a change only after seconds.
func (a *nodeAPI) Probe(ctx context.Context, req *connect.Request[shoalv1.ProbeRequest]) (*connect.Response[shoalv1.ProbeResponse], error) {
	m, err := a.need(ctx)
	if err != nil {
		return nil, err
	}
	resp := &shoalv1.ProbeResponse{}
	if v := m.data.View(); v != nil {
		if p, ok := v.Peer(req.Msg.Node); ok && p.ID != v.Self {
			resp.Finding = probePeer(ctx, m, p, req.Msg.Encrypted)
		}
	}
	return connect.NewResponse(resp), ctx.Err()
}

// probePeer returns what is wrong with the path to a node; nil: nothing is known.
func probePeer(ctx context.Context, m *member, p spec.Peer, encrypted bool) *findings.Finding {
	self, other := fmt.Sprintf("%s (%s)", m.name(), m.ident.DataPath()), fmt.Sprintf("%s (%s)", p.Name, p.Addr)
	// Echoes pass WireGuard only if all networks do. Otherwise they say nothing about its ports.
	beside := encrypted && !m.ident.Cluster.Encrypt
	if beside && m.cfg.Unheard != nil && slices.ContainsFunc(m.cfg.Unheard(), func(a netip.Addr) bool {
		number, _ := spec.EncryptedNode(a)
		return number == p.Number
	}) {
		return findings.Blocked(self, other, encryptionPorts(m.cfg))
	}
	tried, sizes := m.doctorMTU(ctx, func(x spec.Peer) bool { return x.ID == p.ID && x.Answers })
	lost := p.Dark
	if len(tried) > 0 {
		lost = tried[0].largest == 0
	}
	switch {
	case lost && !beside:
		return findings.Blocked(self, other, m.pathPort())
	case p.Dark && !beside: // doctor goes by the regular probes
		return findings.Lossy(self, other, m.pathPort())
	case len(sizes) > 0 && sizes[0].Status != "ok":
		return &findings.Finding{Kind: findings.MTU, Message: sizes[0].Message, Hint: sizes[0].Hint}
	}
	return nil
}

// encryptionPorts names the ports of WireGuard.
func encryptionPorts(c Config) string {
	return fmt.Sprintf("%d-%d/udp", c.EncryptionPort, c.EncryptionPort+1)
}
