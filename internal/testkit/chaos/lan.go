package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// This file keeps a service on the nodes' own LAN through all faults. The model doesn't have it.

const onLAN = "lan"

// keepLAN makes the network and the service if they are missing. The nodes of a mesh share no LAN.
func (w *world) keepLAN(ctx context.Context, l lists) error {
	if l.lan != nil || w.o.Mesh || !w.lab.NodeList[0].Addr.Is4() {
		return nil
	}
	// The network may be left of an earlier try.
	w.shoal(ctx, "net", "create", "--driver", "macvlan", "--subnet", "172.30.0.0/24", "--gateway", "172.30.0.254",
		"--ip-range", "172.30.0.208/29", onLAN)
	w.shoal(ctx, "svc", "create", "-d", "--name", onLAN, "--replicas", "2", "--network", onLAN, "--", w.whoami())
	return errors.New("the service on the LAN was made") // and is in the next lists
}

// probeLAN wants each replica to have its slot's first address, and to answer the LAN and its own node there.
func (w *world) probeLAN(ctx context.Context, l lists) (err error) {
	for _, t := range l.tasks {
		addr, on := addrOn(t.Attachments, onLAN)
		if !on || !t.runs() {
			continue
		}
		if w.lanAddrs == nil {
			w.lanAddrs = map[string]string{}
		}
		slot := fmt.Sprint(t.Service, ".", t.Slot)
		if first := w.lanAddrs[slot]; first != "" && first != addr {
			return fmt.Errorf("%s has the address %s on the LAN, and its slot had %s", t.Name, addr, first)
		}
		w.lanAddrs[slot] = addr
		clients := []string{w.underlay()}
		for _, n := range w.lab.NodeList {
			clients = append(clients, n.Netns)
		}
		for _, ns := range clients {
			w.Requests++
			if host, wrong := get(ctx, ns, netip.AddrPortFrom(netip.MustParseAddr(addr), 80)); host != t.host() {
				err = errors.Join(err, fmt.Errorf("%s gets %q from %s on the LAN (%w), want %s", ns, host, addr, wrong, t.Name))
			} else if wrong := askByUDP(ctx, ns, addr); wrong != nil {
				err = errors.Join(err, fmt.Errorf("%s asks %s on the LAN by UDP: %w", ns, addr, wrong))
			}
		}
	}
	return err
}

// takeLAN moves the network and the service out of the lists that the model is compared with.
func (l *lists) takeLAN() {
	if i := slices.IndexFunc(l.nets, func(n netInfo) bool { return n.Name == onLAN }); i >= 0 {
		l.lanNet = []netInfo{l.nets[i]}
		l.nets = slices.Delete(l.nets, i, i+1)
	}
	if i := slices.IndexFunc(l.svcs, func(s svcInfo) bool { return s.Spec.Name == onLAN }); i >= 0 {
		l.lan = []svcInfo{l.svcs[i]}
		l.svcs = slices.Delete(l.svcs, i, i+1)
	}
}
