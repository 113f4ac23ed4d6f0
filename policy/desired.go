package policy

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/reserved"
	"github.com/shoalnet/shoal/spec"
)

// Table is the name of the nftables table in a network's namespace.
const Table = reserved.TablePolicy

// Reads are the parts of a View that Desired looks at.
const Reads = spec.ChangedSelf | spec.ChangedNetworks | spec.ChangedServices | spec.ChangedEndpoints | spec.ChangedSandboxes

// Owners of lists that are no service's ID.
const (
	Alone = "alone" // tasks without a service
	Gone  = "gone"  // tasks of removed services: they keep their connections, and get no new ones
	Any   = "any"   // of List.From: services without AllowTo, on a network that denies by default
)

// Way is a direction.
type Way string

// Ways.
const (
	To   Way = "to"   // who may connect to the owner
	From Way = "from" // where the owner may connect to
)

// List identifies a list of rules. Each rule is a spec.Allow whose Service is an ID, and whose
// Network stands for all tasks.
type List struct {
	Way Way
	ID  string // Owner
}

// Entry says something of an address. An Entry without Way is a membership: Addr belongs to the
// service ID, or without an ID to a task. Otherwise Addr is subject to the List. A membership
// without Addr is the service's set itself, which rules need even if it is empty.
type Entry struct {
	List
	Addr netip.Addr
}

// State is the policy of all networks on a node, desired or observed.
type State struct {
	Complete bool      // desired only: what isn't in it may be removed
	Networks []Network // by ID
}

// Network is the policy of one network.
type Network struct {
	ID, Name, Netns string
	Deny            bool // what no list mentions is refused
	Subnets         []netip.Prefix
	Gateways        []netip.Addr // of the network; everybody may reach them

	Policed bool            // it has a table
	Lists   map[List]string // rules, separated by spaces
	Entries map[Entry]bool
	Fault   string // observed only: what is wrong with the table
	Absent  bool   // observed only: there is no namespace
}

// Is tells whether two are one network with the same properties.
func (n Network) Is(o Network) bool {
	return n.ID == o.ID && n.Name == o.Name && n.Netns == o.Netns && n.Deny == o.Deny && slices.Equal(n.Subnets, o.Subnets) && slices.Equal(n.Gateways, o.Gateways)
}

// Equal compares everything.
func (n Network) Equal(o Network) bool {
	return n.Is(o) && n.Policed == o.Policed && n.Fault == o.Fault && n.Absent == o.Absent && maps.Equal(n.Lists, o.Lists) && maps.Equal(n.Entries, o.Entries)
}

// Network returns a network by ID.
func (s State) Network(id string) (Network, bool) {
	i, ok := slices.BinarySearchFunc(s.Networks, id, func(n Network, id string) int { return strings.Compare(n.ID, id) })
	if !ok {
		return Network{}, false
	}
	return s.Networks[i], true
}

// Desired derives the policies from a View.
func Desired(v *spec.View) State {
	out := State{Complete: v.Complete, Networks: make([]Network, len(v.Networks))}
	at, on := map[string]int{}, make([][]*spec.Service, len(v.Networks))
	for i, n := range v.Networks {
		at[n.ID] = i
		deny := n.Policy == spec.PolicyDeny
		out.Networks[i] = Network{ID: n.ID, Name: n.Name, Netns: spec.OverlayNetns(v.Instance, n), Subnets: n.Subnets, Gateways: n.Gateways, Deny: deny, Policed: deny}
	}
	for i := range v.Services {
		s := &v.Services[i]
		for _, a := range s.Spec.Networks {
			if k, ok := at[a.Network]; ok {
				on[k] = append(on[k], s)
				out.Networks[k].Policed = out.Networks[k].Policed || s.Spec.Ruled()
			}
		}
	}
	for i := range out.Networks {
		if out.Networks[i].Policed {
			out.Networks[i].lists(on[i])
		}
	}
	known := func(id string) bool {
		_, ok := v.Service(id)
		return ok
	}
	add := func(network, service string, addrs []netip.Addr) {
		k, ok := at[network]
		if !ok || !out.Networks[k].Policed {
			return
		}
		if service == "" {
			service = Alone
		} else if !known(service) {
			service = Gone
		}
		for _, a := range addrs {
			out.Networks[k].own(a, service)
		}
	}
	// This node's own tasks come first: what gossip says of their addresses doesn't count.
	for _, b := range v.Sandboxes {
		for _, a := range b.Attachments {
			add(a.Network, cmp.Or(b.Service, a.Service), a.Addrs)
		}
	}
	for i := range v.Services {
		for _, x := range v.Services[i].VIPs {
			add(x.Network, v.Services[i].ID, x.Addrs)
		}
	}
	for _, list := range [][]spec.Endpoint{v.Endpoints, v.Away} {
		for i := range list {
			add(list[i].Network, list[i].Service, list[i].Addrs)
		}
	}
	return out
}

// own gives an address to a service, unless it belongs to something already.
func (n *Network) own(a netip.Addr, service string) {
	task := Entry{Addr: a}
	if n.Entries[task] || slices.Contains(n.Gateways, a) || !slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(a) }) {
		return
	}
	n.Entries[task] = true
	if set := (Entry{List: List{ID: service}}); n.Entries[set] {
		set.Addr = a
		n.Entries[set] = true
	}
	for _, w := range []Way{To, From} {
		l := List{w, service}
		if _, ok := n.Lists[l]; !ok && w == From && n.Deny {
			l.ID = Any
		}
		if _, ok := n.Lists[l]; ok {
			n.Entries[Entry{l, a}] = true
		}
	}
}

// lists makes the lists of the services on the network.
func (n *Network) lists(on []*spec.Service) {
	n.Lists, n.Entries = map[List]string{}, map[Entry]bool{}
	ids := map[string]string{} // by name
	for _, s := range on {
		ids[s.Spec.Name] = s.ID
	}
	add := func(w Way, id string, given []string) {
		rules := []string{spec.Allow{Service: id}.String()} // its own tasks
		for _, a := range spec.ParseAllows(given) {
			switch {
			case a.None, a.Network != "" && a.Network != n.Name, a.Service != "" && ids[a.Service] == "":
				continue
			case a.Service != "":
				a.Service, a.Plain = ids[a.Service], false
			case a.Network != "":
				a.Network = Any
			}
			if s := a.String(); !slices.Contains(rules, s) {
				rules = append(rules, s)
			}
		}
		for _, a := range spec.ParseAllows(rules) {
			if a.Service != "" {
				n.Entries[Entry{List: List{ID: a.Service}}] = true
			}
		}
		n.Lists[List{w, id}] = strings.Join(rules, " ")
	}
	for _, s := range on {
		if len(s.Spec.AllowFrom) > 0 || n.Deny {
			add(To, s.ID, slices.Concat(s.Spec.AllowFrom, n.proxyRules(s)))
		}
		if len(s.Spec.AllowTo) > 0 {
			add(From, s.ID, s.Spec.AllowTo)
		}
	}
	n.Lists[List{To, Gone}], n.Lists[List{From, Gone}] = "", ""
	if n.Deny {
		n.Lists[List{To, Alone}] = ""
		n.Lists[List{From, Any}] = spec.Allow{Network: Any}.String()
	}
}
