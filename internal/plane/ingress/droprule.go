package ingress

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/fwrule"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// A Fault is something in the host's firewall or routing rules that probably keeps packets from Shoal.
type Fault struct {
	Message, Advice string
	// VXLAN is set for an input chain that has no rule for VXLAN.
	VXLAN bool
}

// A DropRule is an nftables rule of the host, not of Shoal, that drops packets of a port.
type DropRule struct {
	Table  string // with its family, like "inet filter"
	Chain  string
	Handle uint64
	Port   int

	Position int    // in its chain, from 1 on
	Tool     string // the iptables command that manages the table; "": nft does
	Protocol string // "": both TCP and UDP
	FromPort bool   // Port is the source port
	Outgoing bool   // it sees the packets that the host sends
}

// String returns the rule's place, as nft(8) writes it.
func (r DropRule) String() string {
	return fmt.Sprintf("%s %s handle %d", r.Table, r.Chain, r.Handle)
}

// Advice says how to let the nodes' packets pass the rule, which stays for all other addresses.
// With encrypted, the port is also used inside of WireGuard.
func (r DropRule) Advice(nodes []netip.Addr, encrypted bool) string {
	nodes = slices.Compact(slices.SortedFunc(slices.Values(nodes), netip.Addr.Compare))
	protocols := []string{r.Protocol}
	if r.Protocol == "" {
		protocols = []string{"tcp", "udp"}
	}
	var matches []fwrule.Match
	for _, protocol := range protocols {
		plain := fwrule.Match{Protocol: protocol, Port: r.Port, FromPort: r.FromPort}
		inside := plain
		if r.Outgoing {
			plain.To, inside.Out = nodes, reserved.DevWireGuard
		} else {
			plain.From, inside.In = nodes, reserved.DevWireGuard
		}
		if matches = append(matches, plain); encrypted {
			matches = append(matches, inside)
		}
	}
	command := fwrule.Place{Tool: r.Tool, Table: r.Table, Chain: r.Chain, Handle: r.Handle, Position: r.Position}.Accept(matches...)
	advice := "accept the port only for the nodes, in your firewall's configuration and with '" + command + "'"
	if strings.Contains(command, fwrule.ManyAddrs) {
		advice += "; " + fwrule.ManyAddrs + " are the nodes' addresses or subnets, with commas between them"
	}
	return advice
}

// AdviceInside is Advice for VXLAN's port in a cluster that uses it only inside of WireGuard.
func (r DropRule) AdviceInside() string {
	return fwrule.Place{Tool: r.Tool, Table: r.Table, Chain: r.Chain, Handle: r.Handle, Position: r.Position}.AdviseInside(r.Port, r.Outgoing)
}
