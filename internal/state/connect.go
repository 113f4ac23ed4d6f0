package state

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// attach gives t an address and an interface on a network.
func (s *State) attach(t *task, a spec.NetworkAttachment, u *undo) (spec.Attachment, error) {
	w := s.networks[a.Network]
	if w == nil {
		return spec.Attachment{}, &NotFoundError{"network", a.Network}
	}
	out := spec.Attachment{Network: w.ID, Aliases: slices.Clone(a.Aliases), MAC: a.MAC}
	if !w.Wired() {
		return out, nil
	}
	s.slotAddrs().unpark(s.services[t.Service], t.Slot, w, false, u)
	if out.Addrs = s.slotAddrs().lend(s.services[t.Service], t, w.ID); out.Addrs != nil {
		return out, nil
	}
	addrs, err := w.allocate(a.Addrs, t.holder(), u)
	if err != nil {
		return out, err
	}
	out.Addrs, out.Fixed = addrs, t.Service == "" && len(a.Addrs) > 0
	return out, nil
}

// freeIface is the first of eth0, eth1, … that no attachment has, and none asks for.
func freeIface(as []spec.Attachment, asked ...spec.NetworkAttachment) string {
	for i := 0; ; i++ {
		name := "eth" + strconv.Itoa(i)
		if !slices.ContainsFunc(as, func(a spec.Attachment) bool { return a.Iface == name }) &&
			!slices.ContainsFunc(asked, func(a spec.NetworkAttachment) bool { return a.Iface == name }) {
			return name
		}
	}
}

// rewire brings a task's attachments to what is wanted, without touching those
// that stay. What leaves keeps its address until the node has taken it off.
func (s *State) rewire(t *task, want []spec.NetworkAttachment, u *undo) error {
	if !t.holds() {
		return s.rewireStopped(t, want)
	}
	as := spec.CloneAttachments(t.Attachments)
	changed := false
	for i := range as {
		a := &as[i]
		k := slices.IndexFunc(want, func(w spec.NetworkAttachment) bool { return w.Network == a.Network })
		switch {
		case a.Leaving != 0:
		case k < 0:
			a.Leaving, changed = s.index, true
		case !slices.Equal(a.Aliases, want[k].Aliases):
			a.Aliases, changed = slices.Clone(want[k].Aliases), true
		}
	}
	for _, w := range want {
		i := slices.IndexFunc(as, func(a spec.Attachment) bool { return a.Network == w.Network })
		if i >= 0 && as[i].Leaving == 0 {
			continue
		}
		if i >= 0 {
			return notYetf("task %s is just leaving network %s", t.Name, s.networks[w.Network].Name)
		}
		a, err := s.attach(t, w, u)
		if err != nil {
			return err
		}
		if s.networks[w.Network].Wired() {
			if w.Iface != "" && slices.ContainsFunc(as, func(a spec.Attachment) bool { return a.Iface == w.Iface }) {
				return failf(ErrExists, "task %s has an interface %s already", t.Name, w.Iface)
			}
			a.Iface, a.Joined = cmp.Or(w.Iface, freeIface(as)), s.index
		}
		as, changed = append(as, a), true
	}
	if !changed {
		return nil
	}
	old, version := t.Attachments, t.Version
	u.add(func() { t.Attachments, t.Version = old, version })
	t.Attachments = as
	s.touchTask(t)
	return nil
}

// unwire forgets the attachments that the task's node has taken off.
func (s *State) unwire(t *task) {
	left := t.Attachments[:0:0]
	for _, a := range t.Attachments {
		if a.Leaving != 0 && a.Leaving <= t.Status.Wired {
			s.release(a.Network, a.Addrs, t.holder())
			if w := s.networks[a.Network]; w != nil && s.rules >= levels.V0_4 {
				w.rest(s.services[t.Service].unkept(t, a), t.seq)
			}
			continue
		}
		left = append(left, a)
	}
	if len(left) != len(t.Attachments) {
		t.Attachments = left
		s.touchTask(t)
	}
}

// wants are the attachments that t has and keeps, as a wish.
func (t *task) wants() []spec.NetworkAttachment {
	var out []spec.NetworkAttachment
	for _, a := range t.Attachments {
		if a.Leaving == 0 {
			out = append(out, spec.NetworkAttachment{Network: a.Network, Aliases: a.Aliases})
		}
	}
	return out
}

// target finds what a ref of connect or disconnect names: by its ID, by its name,
// of a service first, or by the beginning of its ID.
func (s *State) target(ref string) (*service, *task, error) {
	_, isName := s.svcNames[ref]
	isTask := s.taskNames.has(ref)
	if s.tasks[ref] != nil {
		isName, isTask = false, true
	}
	v, err := s.service(ref)
	if err == nil && (isName || !isTask) {
		return v, nil, nil
	}
	t, terr := s.task(ref)
	if isTask && terr != nil { // several have the name
		return nil, nil, terr
	}
	if terr != nil {
		return nil, nil, &NotFoundError{"task or service", ref}
	}
	if t.Service != "" {
		return nil, nil, failf(ErrInvalid, "task %s is of service %s: connect or disconnect the service", t.Name, s.services[t.Service].Spec.Name)
	}
	return nil, t, s.connectable(t)
}

func (s *State) connectNetwork(c *ConnectNetwork) Result {
	n, err := s.network(c.Network)
	if err != nil {
		return Result{Err: err}
	}
	v, t, err := s.target(c.Target)
	if err != nil {
		return Result{Err: err}
	}
	add := spec.NetworkAttachment{Network: n.ID, Aliases: c.Aliases, Addrs: c.Addrs, Iface: c.Iface, MAC: c.MAC}
	if err := checkLinks(c.Links); err != nil {
		return Result{Err: err}
	}
	if v != nil {
		if len(c.Links) > 0 {
			return Result{Err: failf(ErrInvalid, "service %s can't be connected with links: use aliases", v.Spec.Name)}
		}
		if v.On(n.ID) {
			return Result{Err: failf(ErrExists, "service %s is on network %s already", v.Spec.Name, n.Name)}
		}
		sp := v.Spec.Clone()
		sp.Networks = append(sp.Networks, add)
		r := s.updateService(&UpdateService{Ref: v.ID, Spec: &sp})
		if r.Err == nil {
			s.event("network", "connect", n.ID, n.Name, "service", v.Spec.Name)
		}
		return r
	}
	if other := s.tasks[t.Spec.NetworkOf]; other != nil {
		return Result{Err: failf(ErrInvalid, "task %s shares the network of task %s, and is on no other: connect task %s", t.Name, other.Name, other.Name)}
	}
	if !n.Wired() && t.holds() {
		return Result{Err: failf(ErrInvalid, "a running task can't be connected to network %[2]s: create a new task instead of %[1]s", t.Name, n.Name)}
	}
	want, had := t.wants(), t.Attachments
	switch i := slices.IndexFunc(want, func(a spec.NetworkAttachment) bool { return a.Network == n.ID }); {
	case i < 0:
		want = append(want, add)
	case c.Amend && !t.holds():
		add.Iface = want[i].Iface
		want[i] = add
	default:
		return Result{Err: failf(ErrExists, "task %s is on network %s already", t.Name, n.Name)}
	}
	want, err = s.resolve(want)
	if err == nil {
		err = s.checkNames(add.Names(), nil)
	}
	if err == nil {
		err = s.checkTaskClash(t.Name, t.ByWorker, []spec.NetworkAttachment{add})
	}
	if err == nil {
		err = s.onNode(t.Name, s.nodes[t.Node], want)
	}
	if err == nil {
		err = s.lans.checkTask(t.Name, s.nodes[t.Node], t.Spec.Owner, []spec.NetworkAttachment{add})
	}
	if err != nil {
		return Result{Err: err}
	}
	var u undo
	if c.Amend && !t.holds() { // it is attached anew
		t.Attachments = slices.DeleteFunc(slices.Clone(had), func(a spec.Attachment) bool { return a.Network == n.ID })
		u.add(func() { t.Attachments = had })
	}
	if err := s.rewire(t, want, &u); err != nil {
		u.run()
		return Result{Err: fmt.Errorf("task %s: %w", t.Name, err)}
	}
	t.setLinks(n.ID, c.Links)
	s.bindTask(t)
	s.event("network", "connect", n.ID, n.Name, "task", t.Name)
	out := t.whole()
	return Result{Task: &out}
}

func (s *State) disconnectNetwork(c *DisconnectNetwork) Result {
	n, err := s.network(c.Network)
	if err != nil {
		return Result{Err: err}
	}
	v, t, err := s.target(c.Target)
	if err != nil {
		return Result{Err: err}
	}
	if v != nil {
		if !v.On(n.ID) {
			return Result{Err: failf(ErrInvalid, "service %s is not on network %s", v.Spec.Name, n.Name)}
		}
		sp := v.Spec.Clone()
		sp.Networks = slices.DeleteFunc(sp.Networks, func(a spec.NetworkAttachment) bool { return a.Network == n.ID })
		if len(sp.Networks) == 0 {
			return Result{Err: failf(ErrInvalid, "network %s is the only one of service %s: connect another first", n.Name, v.Spec.Name)}
		}
		r := s.updateService(&UpdateService{Ref: v.ID, Spec: &sp})
		if r.Err == nil {
			s.event("network", "disconnect", n.ID, n.Name, "service", v.Spec.Name)
		}
		return r
	}
	if !slices.ContainsFunc(t.Attachments, func(a spec.Attachment) bool { return a.Network == n.ID && a.Leaving == 0 }) {
		return Result{Err: failf(ErrInvalid, "task %s is not on network %s", t.Name, n.Name)}
	}
	if !n.Wired() && t.holds() {
		return Result{Err: failf(ErrInvalid, "task %s can't be disconnected from network %s: create a new task", t.Name, n.Name)}
	}
	want := slices.DeleteFunc(t.wants(), func(a spec.NetworkAttachment) bool { return a.Network == n.ID })
	var u undo
	if err := s.rewire(t, want, &u); err != nil {
		u.run()
		return Result{Err: err}
	}
	s.event("network", "disconnect", n.ID, n.Name, "task", t.Name)
	out := t.whole()
	return Result{Task: &out}
}

// onNode refuses networks of driver bridge that are on another node than n.
func (s *State) onNode(what string, n *node, nets []spec.NetworkAttachment) error {
	for _, a := range nets {
		w := s.networks[a.Network]
		if w.Driver == spec.DriverBridge && w.Node != n.ID {
			return failf(ErrInvalid, "task %s: network %s is a bridge on node %s, so it can't be used on node %s", what, w.Name, s.nodeName(w.Node), n.Name)
		}
		if _, numbered := spec.IfaceNumber(a.Iface); a.Iface != "" && !numbered && min(n.Level, s.rules) < levels.V0_2 {
			return failf(ErrLevel, "task %s: interface %s needs node %s and all managers at feature level %d: upgrade Shoal there, or use eth0 to eth%d", what, a.Iface, n.Name, levels.V0_2, spec.MaxIface)
		}
		if w.Opened && n.Level < levels.V1_2 {
			return failf(ErrLevel, "task %s: the encryption of network %s was turned off, which needs node %s at feature level %d: upgrade Shoal there",
				what, w.Name, n.Name, levels.V1_2)
		}
		if w.Converted && n.Level < levels.V0_4 {
			return failf(ErrLevel, "task %s: network %s was encrypted after its creation, which needs node %s at feature level %d: upgrade Shoal there", what, w.Name, n.Name, levels.V0_4)
		}
		if needs := w.SendsEncrypted() || w.WantsEncryption(); needs && !n.Encrypts {
			return failf(ErrInvalid, "task %s: network %s is encrypted, and node %s has no WireGuard%s", what, w.Name, n.Name, reason(n.EncryptsWhy))
		}
	}
	return nil
}

func (s *State) nodeName(id string) string {
	if n := s.nodes[id]; n != nil {
		return n.Name
	}
	return id
}

// pinned are those of the networks that are on one node only.
func (s *State) pinned(nets []spec.NetworkAttachment) []*network {
	var out []*network
	for _, a := range nets {
		if w := s.networks[a.Network]; w != nil && w.Driver == spec.DriverBridge {
			out = append(out, w)
		}
	}
	return out
}
