package state

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// This file has the rules for standalone tasks that don't run. They hold no addresses and ports: regain takes
// these at the next start.

// assignLater is assign for a task that is started later.
func (s *State) assignLater(t *task, n *node, asked []spec.NetworkAttachment) error {
	var as []spec.Attachment
	for _, a := range asked {
		at, err := s.attachLater(a, freeIface(as, asked...))
		if err != nil {
			return err
		}
		as = append(as, at)
	}
	t.Attachments, t.Node = as, n.ID
	s.volumes.claim(t)
	return nil
}

// attachLater returns an attachment that has only the addresses that were asked for, and takes none of them.
func (s *State) attachLater(a spec.NetworkAttachment, iface string) (spec.Attachment, error) {
	w := s.networks[a.Network]
	out := spec.Attachment{Network: w.ID, Aliases: slices.Clone(a.Aliases), MAC: a.MAC}
	if !w.Wired() {
		return out, nil
	}
	for _, addr := range a.Addrs {
		if !slices.ContainsFunc(w.Subnets, func(p netip.Prefix) bool { return p.Contains(addr) }) {
			return out, failf(ErrInvalid, "network %s: address %s is not in its subnets (%s)", w.Name, addr,
				joinPrefixes(w.Subnets))
		}
	}
	out.Addrs, out.Fixed, out.Iface = slices.Clone(a.Addrs), len(a.Addrs) > 0, cmp.Or(a.Iface, iface)
	return out, nil
}

// rewireStopped is rewire for a task that doesn't run.
func (s *State) rewireStopped(t *task, want []spec.NetworkAttachment) error {
	var as []spec.Attachment
	for _, a := range t.Attachments {
		wanted := slices.ContainsFunc(want, func(w spec.NetworkAttachment) bool { return w.Network == a.Network })
		if wanted && a.Leaving == 0 {
			as = append(as, a)
		}
	}
	for _, w := range want {
		if slices.ContainsFunc(as, func(a spec.Attachment) bool { return a.Network == w.Network }) {
			continue
		}
		if slices.ContainsFunc(as, func(a spec.Attachment) bool { return w.Iface != "" && a.Iface == w.Iface }) {
			return failf(ErrExists, "it has an interface %s already", w.Iface)
		}
		a, err := s.attachLater(w, freeIface(as))
		if err != nil {
			return err
		}
		as = append(as, a)
	}
	t.Attachments = as
	s.touchTask(t)
	return nil
}

// connectable refuses a task that doesn't run, unless its networks can be changed for its next start.
func (s *State) connectable(t *task) error {
	switch {
	case t.Live():
		return nil
	case s.rules < levels.V0_3 || t.Desired == spec.DesiredRemove || t.Spec.Owner.Foreign():
		return failf(ErrInvalid, "task %s is not running: it is %s", t.Name, t.Status.State)
	case s.nodes[t.Node] == nil:
		return failf(ErrInvalid, "task %s: its node was removed: create a new task with 'shoal run'", t.Name)
	case t.holds():
		return notYetf("task %s is just ending", t.Name)
	}
	return nil
}

// setLinks gives a task the links with which it was connected to a network.
func (t *task) setLinks(network string, links []string) {
	if len(links) == 0 {
		return
	}
	t.Attachments = spec.CloneAttachments(t.Attachments)
	for i, a := range t.Attachments {
		if a.Network == network && a.Leaving == 0 {
			t.Attachments[i].Links = slices.Clone(links)
		}
	}
}

// checkLinks checks the aliases of links.
func checkLinks(links []string) error {
	for _, l := range links {
		_, alias := spec.ParseLink(l)
		if err := spec.ValidateName("alias", alias); err != nil {
			return failf(ErrInvalid, "%w", fmt.Errorf("link %s: %w", l, err))
		}
	}
	return nil
}

// portsAgain returns the ports for a task's next run: those that it had, or other numbers where it had asked for
// any.
func (s *State) portsAgain(t *task, n *node, nets []spec.NetworkAttachment) ([]spec.Port, error) {
	ports, err := s.taskPorts(t.Name, n, t.Ports, nets)
	if err != nil && t.asked != nil {
		return s.taskPorts(t.Name, n, t.asked, nets)
	}
	return ports, err
}
