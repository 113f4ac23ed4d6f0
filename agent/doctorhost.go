package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/agent/internal/listen"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/dns"
	"github.com/shoalnet/shoal/ingress"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/trace"
)

// startFinding says why this node's part in its cluster doesn't start; nil if the node is in
// no cluster.
func (a *Agent) startFinding() *finding {
	a.memberR.RLock()
	defer a.memberR.RUnlock()
	switch {
	case a.ident.Cluster.ID == "":
		return nil
	case a.startErr == nil:
		return &finding{"warn", "this node's part in its cluster is still starting", "wait a few seconds"}
	}
	hint := "the agent retries every second; its log is in 'journalctl -u shoal'"
	if gone := (*listen.NotLocalError)(nil); errors.As(a.startErr, &gone) {
		hint = "restore the address; if it changed for good, or this disk is a copy of another node's, run 'shoal leave --force' here and join again"
	}
	return &finding{"error", "this node can't start its cluster services (its tasks continue): " + oneLine(a.startErr.Error()), hint}
}

// doctorHost checks what Shoal needs of this machine's network.
func (m *member) doctorHost(ctx context.Context, check checkFunc) {
	a := m.assignment()
	if a != nil && m.cfg.HostRoutes != nil {
		report(check, "subnets", subnetFindings(a.Networks, m.cfg.HostRoutes(), m.nodeAddrs()))
	}
	_, sizes := m.doctorMTU(ctx, func(p spec.Peer) bool { return m.paths.works(p.ID) })
	report(check, "mtu", sizes)
	report(check, "resolvers", resolverFindings(m.dns.FailedResolvers()))
}

// resolverFindings reports resolvers that don't answer.
func resolverFindings(failed []dns.FailedResolver) []finding {
	var out []finding
	for _, r := range failed {
		out = append(out, finding{"warn", fmt.Sprintf("resolver %s doesn't answer (%s), so tasks can't resolve names outside of the cluster, or only slowly", r.Addr.Addr(), oneLine(r.Err.Error())),
			"set another 'nameserver' in this node's /etc/resolv.conf, or another --dns if the tasks have their own"})
	}
	if out == nil {
		out = []finding{{"ok", "no resolver fails", ""}}
	}
	return out
}

// firewallFindings reports rules of the host's firewalls that block Shoal.
func (m *member) firewallFindings(ctx context.Context) []finding {
	var out []finding
	if m.cfg.DropRules != nil {
		ports := []int{m.ident.ControlPort, m.ident.GossipPort, m.ident.Cluster.DataPathPort}
		if m.cfg.EncryptionPort != 0 && m.assignment().Encryption().On() {
			ports = append(ports, m.cfg.EncryptionPort, m.cfg.EncryptionPort+1)
		}
		rules, err := m.cfg.DropRules(ctx, ports)
		if err != nil {
			out = append(out, finding{"warn", "can't read the host's firewall rules: " + err.Error(), ""})
		}
		for _, r := range rules {
			out = append(out, finding{"warn", fmt.Sprintf("a rule of nftables table %s, chain %s drops packets of port %d, which the nodes use among themselves", r.Table, r.Chain, r.Port),
				r.Advice(m.nodeAddrs(), r.Port == m.ident.Cluster.DataPathPort && m.assignment().Encryption().On())})
		}
	}
	if m.cfg.Blocked != nil {
		texts, err := m.cfg.Blocked(ctx)
		if err != nil && out == nil {
			out = append(out, finding{"warn", "can't read the host's firewall rules: " + err.Error(), ""})
		}
		for _, t := range texts {
			cause, advice, _ := strings.Cut(t, ingress.BeforeAdvice)
			out = append(out, finding{"warn", cause, advice})
		}
	}
	if out == nil {
		out = append(m.tracedFindings(ctx), closedPortFindings(ctx, m.cfg.Tracer, m.data.View())...)
	}
	if out == nil {
		out = []finding{{"ok", "the host's rules don't block Shoal", ""}}
	}
	return out
}

// maxTraced bounds the nodes whose packets doctor traces.
const maxTraced = 16

// tracedFindings reports rules of the host that drop what other nodes send, as 'shoal trace' finds
// them: those that concern some nodes only, too.
func (m *member) tracedFindings(ctx context.Context) []finding {
	v := m.data.View()
	if m.cfg.Tracer == nil || v == nil {
		return nil
	}
	type port struct {
		protocol string
		port     int
	}
	ports := []port{{spec.UDP, m.ident.Cluster.DataPathPort}, {spec.TCP, m.ident.ControlPort}, {spec.TCP, m.ident.GossipPort}, {spec.UDP, m.ident.GossipPort}}
	if m.cfg.EncryptionPort != 0 && m.assignment().Encryption().On() {
		ports = append(ports, port{spec.UDP, m.cfg.EncryptionPort}, port{spec.UDP, m.cfg.EncryptionPort + 1})
	}
	n := trace.Node{Places: []trace.Place{{Label: "host"}}, Rules: map[string]any{}}
	var out []finding
	for i, p := range v.Peers {
		if p.ID == m.ident.NodeID || i > maxTraced {
			continue
		}
		for _, x := range ports {
			r, err := m.cfg.Tracer.Walk(ctx, &shoalv1.TraceRequest{Outside: true, Protocol: x.protocol, Src: p.Addr.String(), SrcPort: 40000,
				Dst: v.Underlay.Addr.String(), DstPort: uint32(x.port)}, n)
			if err != nil || len(r.Steps) == 0 || r.Steps[len(r.Steps)-1].Rule == "" || r.End == trace.Delivered {
				continue
			}
			out = append(out, finding{"warn", fmt.Sprintf("packets of %s to port %d don't arrive or get no answer, which the nodes use among themselves: %s", p.Name, x.port, r.Reason), r.Hint})
		}
	}
	return out
}

// nodeAddrs returns the addresses by which the nodes reach each other, sorted. The View's peers aren't
// enough: a new node has none yet, and in a large cluster they are only some of the nodes.
func (m *member) nodeAddrs() []netip.Addr {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := []netip.Addr{m.ident.Addr, m.ident.DataPathAddr}
	for _, manager := range m.ident.Managers {
		if at, err := netip.ParseAddrPort(manager); err == nil {
			out = append(out, at.Addr())
		}
	}
	if m.assigned != nil {
		for i := range m.assigned.Nodes {
			out = append(out, m.assigned.Nodes[i].Addr, m.assigned.Nodes[i].DataPathAddr)
		}
	}
	// A firewall's command takes one IP version, and a node may have joined by a manager's other address.
	out = slices.DeleteFunc(out, func(a netip.Addr) bool { return !a.IsValid() || a.Is4() != m.ident.Addr.Is4() })
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// subnetFindings reports networks whose subnets overlap routes of the host. nodes are the nodes'
// addresses: the routes to these have to stay.
func subnetFindings(nets []spec.Network, routes []netip.Prefix, nodes []netip.Addr) []finding {
	var out []finding
	for _, n := range nets {
		for _, s := range n.Subnets {
			i := slices.IndexFunc(routes, func(r netip.Prefix) bool { return s.Overlaps(r) && slices.ContainsFunc(nodes, r.Contains) })
			if i >= 0 {
				out = append(out, finding{"warn", fmt.Sprintf("subnet %s of network %s overlaps %s, where the nodes are, so tasks on that network can't reach machines there, and published ports may fail", s, n.Name, routes[i]),
					"create the network again with another --subnet"})
				continue
			}
			if i = slices.IndexFunc(routes, s.Overlaps); i < 0 {
				continue
			}
			out = append(out, finding{"warn", fmt.Sprintf("subnet %s of network %s overlaps this node's route to %s, so tasks on that network can't reach machines there, and published ports may fail", s, n.Name, routes[i]),
				fmt.Sprintf("remove the route with 'ip route del %s', or create the network again with another --subnet", routes[i])})
		}
	}
	slices.SortFunc(out, func(a, b finding) int { return strings.Compare(a.message, b.message) })
	if out == nil {
		out = []finding{{"ok", "no network overlaps this node's routes", ""}}
	}
	return out
}
