package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
)

// PowerOff is [Lab.PowerCut] for all nodes.
func (l *Lab) PowerOff(ctx context.Context) error { return l.PowerCut(ctx) }

// PowerCut takes the power of some nodes at once, or of all if none is named. Their links go down and their processes
// end. They lose all that a machine has only in memory: namespaces with their devices, routes, rules and connections,
// mounts, control groups and the run directory. [Lab.Start] boots a node again.
func (l *Lab) PowerCut(ctx context.Context, names ...string) error {
	nodes, err := l.findAll(names)
	if err != nil {
		return err
	}
	// The cables first: a node that loses its power says no goodbye.
	for _, n := range nodes {
		if err := l.setLink(n, false); err != nil {
			return err
		}
	}
	return l.change(func() error {
		if err := l.loseMemory(ctx, nodes); err != nil {
			return err
		}
		for _, n := range nodes {
			n.PID = 0
			if err := l.renewNetns(n); err != nil {
				return fmt.Errorf("%s: replace its namespace: %w", n.Name, err)
			}
		}
		return nil
	})
}

// findAll returns some nodes, each once, or all nodes if names is empty.
func (l *Lab) findAll(names []string) (nodes []*Node, err error) {
	for _, name := range names {
		if _, err := l.find(name); err != nil {
			return nil, err
		}
	}
	for i, n := range l.NodeList {
		if len(names) == 0 || slices.Contains(names, n.Name) {
			nodes = append(nodes, &l.NodeList[i])
		}
	}
	for _, c := range l.Copies {
		if slices.Contains(names, c.Name) {
			nodes = append(nodes, c)
		}
	}
	return nodes, nil
}

// loseMemory ends the processes of some nodes, and removes what these have made outside of the nodes' own namespaces
// and disks. containerd serves all nodes, so it ends only with all of them.
func (l *Lab) loseMemory(ctx context.Context, nodes []*Node) error {
	errs := []error{l.killAll(ctx, nodes...)}
	all := len(slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return n.CopyOf != "" })) == len(l.NodeList)
	if all {
		errs = append(errs, l.endContainerd(), unmountBelow(l.containerdDir()), os.RemoveAll(filepath.Join(l.containerdDir(), "state")))
	}
	for _, n := range nodes { // whoever could make more is dead
		if !all && l.Containerd != 0 {
			errs = append(errs, l.endContainers(n))
		}
		for _, ns := range l.namespaces(n) {
			errs = append(errs, nl.Remove(ns))
		}
		disk := filepath.Join(n.Dir, "data")
		errs = append(errs, cgroup.Clear(cgroup.Root+"/"+n.Netns), unmountBelow(n.Dir, disk),
			os.RemoveAll(filepath.Join(n.Dir, "run")), os.RemoveAll(n.Socket))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("lab %s: %w", l.Name, err)
	}
	return nil
}

// renewNetns replaces a node's namespace by an empty one. The node's card keeps its MAC address, and is down.
func (l *Lab) renewNetns(n *Node) error {
	var old netlink.Link
	err := nl.Do(n.Netns, func() (err error) {
		if old, err = netlink.LinkByName(card); err == nil && old.Type() == "veth" {
			err = netlink.LinkDel(old) // a moved device would keep its eBPF programs
		}
		return err
	})
	if err != nil {
		return err
	}
	isVeth, spare := old.Type() == "veth", "off-"+n.Name
	if !isVeth { // a card of Options.Cable can't be made again
		if err := moveDevice(n.Netns, card, l.switchOf(n), spare); err != nil {
			return err
		}
	}
	if err := errors.Join(nl.Remove(n.Netns), nl.Create(n.Netns)); err != nil {
		return err
	}
	if isVeth {
		err = vethPair(n.Netns, card, l.switchOf(n), n.Name)
	} else {
		err = moveDevice(l.switchOf(n), spare, n.Netns, card)
	}
	if err != nil {
		return err
	}
	err = nl.Do(n.Netns, func() error {
		eth, err := netlink.LinkByName(card)
		if err != nil {
			return err
		}
		return netlink.LinkSetHardwareAddr(eth, old.Attrs().HardwareAddr)
	})
	if err != nil {
		return err
	}
	return l.plugNode(n)
}

// moveDevice moves a device that is down to another namespace, where it has another name.
func moveDevice(from, name, to, newName string) error {
	ns, err := nl.Open(to)
	if err != nil {
		return err
	}
	defer ns.Close()
	return nl.Do(from, func() error {
		device, err := netlink.LinkByName(name)
		if err != nil {
			return fmt.Errorf("device %s: %w", name, err)
		}
		return errors.Join(netlink.LinkSetName(device, newName), netlink.LinkSetNsFd(device, int(ns)))
	})
}
