package nft

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/ingress"
)

// Some sets have an element for each published port. They aren't read whole for a change: only the elements that
// notices name are looked up.

// portSets returns these sets of a namespace. In a group of sets, the elements with one key describe one object.
func portSets(netns string) [][]string {
	if netns == "" {
		return [][]string{{setPrivate}, {mapPorts, setNAT}, {mapAddrPorts, setAddrNAT}}
	}
	return [][]string{{setPublished}}
}

// portObject returns the object that a key stands for in a group of sets, or nil if the key is malformed.
func (f fam) portObject(netns string, group []string, key string, in sets) ingress.Object {
	if group[0] == setPrivate {
		if a, ok := netip.AddrFromSlice([]byte(key)); ok {
			return ingress.Private{Addr: a}
		}
		return nil
	}
	a, proto, port, ok := parseKey([]byte(key))
	switch {
	case !ok || group[0] == setPublished && !a.IsValid():
		return nil
	case group[0] == setPublished:
		return ingress.Entry{Netns: netns, Protocol: proto, To: netip.AddrPortFrom(a, port)}
	}
	o := ingress.Port{Addr: a, Published: port, Protocol: proto, To: parseTarget(in[group[0]][key].val)}
	if bool(f) && !o.To.IsValid() { // a Port's family is its target's
		o.To = netip.AddrPortFrom(netip.IPv6Unspecified(), 0)
	}
	_, o.NAT = in[group[1]][key]
	return o
}

// observePorts reads the ports' sets of a table.
func observePorts(f fam, t *nft.Table, netns string, have *ingress.State) error {
	for _, group := range portSets(netns) {
		found, err := f.readSets(t, group...)
		if err != nil {
			return err
		}
		for key := range found.keys() {
			if o := f.portObject(netns, group, key, found); o != nil {
				have.Add(o)
			}
		}
	}
	return nil
}

// portElem names the elements of one object.
type portElem struct {
	f     fam
	group int // index in portSets
	key   string
}

// maxLookups is how many objects are looked up at most. For more it is quicker to read the sets.
const maxLookups = 100

// changedPorts returns the elements that have changed since a reading. It returns false if the table has to be read.
func (d *Dataplane) changedPorts(netns string, r *reading, stamp nl.Stamp) (map[portElem]bool, bool) {
	if !stamp.Table(r.stamp) {
		return nil, true
	}
	events, logged := stamp.Events(r.stamp)
	changed := map[portElem]bool{}
	for _, e := range events {
		if e.Table != d.tableOf(netns) {
			continue
		}
		f := fam(int(e.Family) == fam(true).af())
		group := slices.IndexFunc(portSets(netns), func(group []string) bool { return slices.Contains(group, e.Set) })
		if group < 0 || e.Key == nil || int(e.Family) != f.af() || !r.hasTable(netns, f) {
			return nil, false
		}
		changed[portElem{f, group, string(e.Key)}] = true
	}
	return changed, logged && len(changed) <= maxLookups
}

func (r *reading) hasTable(netns string, f fam) bool {
	if netns == "" {
		return r.have.Get(ingress.HostTable{V6: bool(f)}.Key()) != nil
	}
	return r.have.Get(ingress.Table{Netns: netns, V6: bool(f)}.Key()) != nil
}

// lookUpPorts reads some elements again, within their namespace.
func (d *Dataplane) lookUpPorts(netns string, changed map[portElem]bool, have *ingress.State) error {
	for e := range changed {
		group, found := portSets(netns)[e.group], sets{}
		for _, set := range group {
			es, err := nft.Find(e.f.nft(), d.tableOf(netns), set, []byte(e.key))
			if err != nil {
				return err
			} else if len(es) > 0 {
				found[set] = map[string]elem{e.key: {val: es[0].Val}}
			}
		}
		switch o := e.f.portObject(netns, group, e.key, found); {
		case o == nil:
		case len(found) == 0:
			have.Remove(o.Key())
		default:
			have.Add(o)
		}
	}
	return nil
}
