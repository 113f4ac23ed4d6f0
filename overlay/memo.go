package overlay

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Memo keeps what Desired would otherwise derive from all nodes of the cluster for each View. The
// zero Memo is ready.
type Memo struct {
	objects int // of the last State

	listed, sorted []netip.AddrPort // View.Agents
	others         []netip.AddrPort // agents of Peers that aren't listed
	v4             bool
	text           string
}

// agents returns Members.Agents: those that the View lists, and those of its peers.
func (m *Memo) agents(v *spec.View, ofPeers []netip.AddrPort) string {
	if v4 := v.Underlay.Addr.Is4(); v4 != m.v4 || !slices.Equal(v.Agents, m.listed) {
		m.listed, m.v4, m.text = v.Agents, v4, ""
		m.sorted = slices.DeleteFunc(slices.Clone(v.Agents), func(a netip.AddrPort) bool { return a.Addr().Is4() != v4 })
		slices.SortFunc(m.sorted, netip.AddrPort.Compare)
	}
	others := slices.DeleteFunc(ofPeers, func(a netip.AddrPort) bool {
		_, listed := slices.BinarySearchFunc(m.sorted, a, netip.AddrPort.Compare)
		return listed
	})
	if m.text == "" || !slices.Equal(others, m.others) {
		var all []string
		for _, a := range slices.Concat(m.sorted, others) {
			all = append(all, a.String())
		}
		m.others, m.text = others, Join(all)
	}
	return m.text
}
