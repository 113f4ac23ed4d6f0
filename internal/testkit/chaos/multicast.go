package chaos

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/testkit/mcast"
)

// This file gives some networks multicast, and checks it.

var group = netip.MustParseAddrPort("239.1.2.3:5000")

// multicast returns the option of a new network, if it is to carry multicast. It leaves the seed's choices alone.
// The first network does, because a short run may make no other.
func (w *world) multicast() []string {
	if w.model.next%2 == 1 {
		return []string{"--opt", "multicast"}
	}
	return nil
}

// probeGroups has the clients join a group on each network with multicast. Each must reach all others,
// with datagrams of all sizes.
func (w *world) probeGroups(l lists) (err error) {
	for _, n := range l.nets {
		if _, carries := n.Options["multicast"]; carries {
			err = errors.Join(err, w.probeGroup(l, n.Name))
		}
	}
	return err
}

func (w *world) probeGroup(l lists, network string) error {
	members := map[string]*mcast.Socket{}
	for _, node := range sorted(w.model.nodes) {
		i := slices.IndexFunc(l.tasks, func(t taskInfo) bool { return t.Name == w.client(node) && t.runs() })
		if i < 0 {
			continue
		}
		for _, a := range l.tasks[i].Attachments {
			if a.NetworkName != network {
				continue
			}
			ns, err := w.namespaceOf(node, l.tasks[i].Name)
			if err != nil {
				return err
			}
			s, err := mcast.Open(ns, a.Iface, group, true)
			if err != nil {
				return err
			}
			defer s.Close()
			members[node] = s
		}
	}
	for from, sender := range members {
		for to, member := range members {
			w.Requests++
			if err := sender.Carries(member, from+" to "+to, scaled(requestTime)); err != nil {
				return fmt.Errorf("multicast on %s from %s to %s: %w", network, from, to, err)
			}
		}
	}
	return nil
}
