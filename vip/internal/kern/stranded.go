package kern

import (
	"cmp"
	"errors"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/vip"
)

// stranded returns the lost backends of a network whose UDP flows this process has yet to move. The kernel could tell
// that only by all its entries, in each pass. A new agent moves the flows once more, which finds none.
func (d *Reader) stranded(want, have vip.Network) (out []vip.Way) {
	was, moved := d.moved[want.Namespace], map[vip.Way]bool{}
	for i := range want.Servers {
		for _, a := range want.Servers[i].Lost {
			way := vip.Way{VIP: want.Servers[i].VIP, Backend: a}
			s, _ := have.Server(way.VIP)
			if b, _ := s.Backend(a); was[way] && b.Weight == 0 { // a backend with a weight may have got new flows
				moved[way] = true
			} else {
				out = append(out, way)
			}
		}
	}
	if d.moved == nil {
		d.moved = map[string]map[vip.Way]bool{}
	}
	d.moved[want.Namespace] = moved
	return out
}

// MoveFlows carries out an operation. The backends must take no new flows by now.
func (d *Reader) MoveFlows(op vip.MoveFlows) error {
	ways := map[vip.Way]bool{}
	for _, w := range op.Ways {
		ways[w] = true
	}
	err := nl.Do(op.Network.Namespace, func() (err error) {
		nft.Grace() // for the packets that have just been sent there
		for _, f := range Families(op.Network) {
			flows, failed := Flows(f, func(dst, backend netip.Addr) bool { return ways[vip.Way{VIP: dst, Backend: backend}] })
			for _, flow := range flows {
				if flow.Proto == unix.IPPROTO_UDP {
					failed = cmp.Or(failed, flow.Delete())
				}
			}
			err = errors.Join(err, failed)
		}
		return err
	})
	if moved := d.moved[op.Network.Namespace]; err == nil && moved != nil {
		for w := range ways {
			moved[w] = true
		}
	}
	return vip.NamespaceError(op.Network, err)
}
