package state

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func (s *State) createService(c *CreateService) Result {
	if err := s.checkID("service", c.ID); err != nil {
		return Result{Err: err}
	}
	sp, err := s.serviceSpec(c.Spec)
	if err != nil {
		return Result{Err: err}
	}
	if err := s.checkStopSignal("", sp.Task.StopSignal); err != nil {
		return Result{Err: fmt.Errorf("service %s: %w", sp.Name, err)}
	}
	if err := s.checkBalance(sp, spec.ServiceSpec{}); err != nil {
		return Result{Err: err}
	}
	if _, ok := s.svcNames[sp.Name]; ok {
		return Result{Err: failf(ErrExists, "service %s exists already", sp.Name)}
	}
	if err := s.checkServiceName(sp.Name); err != nil {
		return Result{Err: err}
	}
	if err := s.checkServiceNames(sp, spec.ServiceSpec{}); err != nil {
		return Result{Err: err}
	}
	ending := s.predecessors(sp.Name)
	refuse := func(err error) Result {
		if ending > 0 { // these may have the addresses that it asks for
			err = notYetf("service %s is being removed: %d of its tasks have not ended yet", sp.Name, ending)
		}
		return Result{Err: err}
	}
	if ending > 0 && s.rules < levels.V1_0 {
		return refuse(nil)
	}
	v := &service{Service: spec.Service{ID: c.ID, Spec: sp, Version: s.index, Created: c.Created}, rev: s.index}
	v.storage = newStorage(s.level, s.histories.formerStorage(sp))
	if err := s.volumes.admitUpdate(nil, v, sp, c.Earlier...); err != nil {
		return Result{Err: err}
	}
	var u undo
	spare(s.network, c.Spec.Networks, &u)
	if err := s.slotAddrs().prepare(v, sp, &u); err != nil {
		u.run()
		return refuse(err)
	}
	if v.VIPs, err = s.vips(v.Service, sp, &u); err != nil {
		u.run()
		return refuse(err)
	}
	ports, ingress, err := s.ports(v.Service, sp)
	var servers *spec.Outside
	if err == nil {
		servers, err = s.outside.prepare(v, sp, &u)
	}
	if err != nil {
		u.run()
		return Result{Err: err}
	}
	s.services[v.ID] = v
	s.outside.set(v, servers)
	jobRuns{s}.follow(v, spec.ServiceSpec{}, v.rev, c.Created)
	v.Restored = c.Restore && sp.Job() && !sp.Scheduled()
	s.slotAddrs().begin(v)
	s.followStorage(v)
	s.slotAddrs().follow(v)
	nameScopes{s}.follow(v, spec.ServiceSpec{})
	s.renew(v)
	s.nameService(v)
	s.setPorts(v, ports, ingress)
	s.touch(sp.Networks)
	s.bindService(v)
	s.event("service", "create", v.ID, sp.Name)
	s.reroute(v, nil, sp.Routes)
	out := v.Service
	return Result{Service: &out}
}

// serviceSpec returns what s makes of a spec: complete, valid, with network IDs.
func (s *State) serviceSpec(in spec.ServiceSpec) (spec.ServiceSpec, error) {
	sp := in.Clone()
	sp.EndpointMode = cmp.Or(sp.EndpointMode, spec.EndpointModeVIP)
	if err := sp.Validate(); err != nil {
		return sp, failf(ErrInvalid, "%w", err)
	}
	if level, what := sp.NeedsLevel(); level > s.rules {
		return sp, failf(ErrLevel, "service %s: %s needs all managers at feature level %d", sp.Name, what, level)
	}
	if err := s.checkOneOff(sp); err != nil {
		return sp, err
	}
	if sp.RestartDelay < 0 || sp.RestartMax < 0 {
		return sp, failf(ErrInvalid, "service %s: restart delay and restart limit can't be negative", sp.Name)
	}
	var err error
	if sp.Task, err = s.resolveBlobs(sp.Task); err != nil {
		return sp, fmt.Errorf("service %s: %w", sp.Name, err)
	}
	if sp.Networks, err = s.resolve(sp.Networks); err != nil {
		return sp, failf(ErrInvalid, "service %s: %w", sp.Name, err)
	}
	if pins := s.pinned(sp.Networks); len(pins) > 1 && slices.ContainsFunc(pins, func(w *network) bool { return w.Node != pins[0].Node }) {
		return sp, failf(ErrInvalid, "service %s: networks %s and %s are bridges on different nodes", sp.Name, pins[0].Name, pins[1].Name)
	}
	for _, a := range sp.Networks {
		if w := s.networks[a.Network]; sp.Attaches() && !w.Wired() {
			return sp, failf(ErrInvalid, "service %s: no containers are attached to network %s: use an overlay network", sp.Name, w.Name)
		}
		if len(a.Addrs) > 0 && sp.EndpointMode == spec.EndpointModeDNSRR {
			return sp, failf(ErrInvalid, "service %s: endpoint mode %s has no virtual addresses, but %s is asked for", sp.Name, spec.EndpointModeDNSRR, a.Addrs[0])
		}
	}
	return sp, s.lans.checkService(sp)
}

// vips allocates what sp needs, keeping what old has where that still fits.
func (s *State) vips(old spec.Service, sp spec.ServiceSpec, u *undo) ([]spec.VIPs, error) {
	holder := "service " + sp.Name
	kept := map[string]bool{}
	fits := func(v spec.VIPs) bool {
		i := slices.IndexFunc(sp.Networks, func(a spec.NetworkAttachment) bool { return a.Network == v.Network })
		return i >= 0 && sp.EndpointMode == spec.EndpointModeVIP &&
			!slices.ContainsFunc(sp.Networks[i].Addrs, func(a netip.Addr) bool { return !slices.Contains(v.Addrs, a) })
	}
	for _, v := range old.VIPs {
		if kept[v.Network] = fits(v); kept[v.Network] {
			continue
		}
		s.release(v.Network, v.Addrs, holder)
		u.add(func() { s.retake(v.Network, v.Addrs, holder) })
	}
	if sp.EndpointMode != spec.EndpointModeVIP {
		return nil, nil
	}
	var out []spec.VIPs
	for _, a := range sp.Networks {
		if w := s.networks[a.Network]; !w.Wired() || w.OnLAN() {
			continue
		}
		if !kept[a.Network] && len(a.Addrs) == 0 && s.servesNobody(sp) {
			continue
		}
		addrs := old.VIPsOn(a.Network)
		if !kept[a.Network] {
			var err error
			if addrs, err = s.networks[a.Network].allocate(a.Addrs, holder, u); err != nil {
				return nil, fmt.Errorf("service %s: virtual address: %w", sp.Name, err)
			}
		}
		out = append(out, spec.VIPs{Network: a.Network, Addrs: addrs})
	}
	return out, nil
}

// servesNobody reports whether a service is a job without ports. Its name leads to its tasks, so it needs no virtual IP.
func (s *State) servesNobody(sp spec.ServiceSpec) bool {
	return s.rules >= levels.V1_2 && sp.Job() && len(sp.Ports)+len(sp.Routes) == 0
}

// retake puts back what release took.
func (s *State) retake(network string, addrs []netip.Addr, holder string) error {
	n := s.networks[network]
	if n == nil {
		return fmt.Errorf("%s has an address on network %s, which does not exist", holder, network)
	}
	for _, a := range addrs {
		i := slices.IndexFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(a) })
		if i < 0 {
			return fmt.Errorf("%s has the address %s, which is not in network %s", holder, a, n.Name)
		}
		if err := n.spaces[i].Take(a, holder); err != nil {
			return err
		}
	}
	return nil
}

func (s *State) updateService(c *UpdateService) Result {
	v, err := s.service(c.Ref)
	if err != nil {
		return Result{Err: err}
	}
	if c.Version != 0 && !v.hadSpecAt(c.Version) {
		return Result{Err: failf(ErrConflict, "service %s was changed by another command in the meantime: check it with 'shoal svc inspect' and try again", v.Spec.Name)}
	}
	if c.Rules != "" {
		if err := v.chooseRules(c.Rules); err != nil {
			return Result{Err: err}
		}
		s.renew(v)
		s.touch(v.Spec.Networks)
		s.event("service", "update", v.ID, v.Spec.Name)
		out := v.Service
		return Result{Service: &out}
	}
	if c.Run {
		err := jobRuns{s}.runNow(v, c.Now)
		if err != nil {
			return Result{Err: err}
		}
		return Result{Service: new(v.Service)}
	}
	if c.Stopped != nil {
		return s.setStopped(v, *c.Stopped)
	}
	if c.Halt || c.Resume && c.Spec == nil {
		return s.haltOrResume(v, c)
	}
	if c.Rebalance {
		if err := s.rebalance(v, c.ByLoad); err != nil {
			return Result{Err: err}
		}
		s.event("service", "update", v.ID, v.Spec.Name)
		out := v.Service
		return Result{Service: &out}
	}
	if c.Promote || c.Rollback && v.Canary.Active() {
		return s.endCanary(v, c)
	}
	next := v.Spec
	if c.Canary != nil && v.Canary.Active() {
		next = *v.Canary.Spec
	}
	if c.Spec != nil {
		next = c.Spec.Clone()
		if next.Name == "" {
			next.Name = v.Spec.Name
		}
		if next.Name != v.Spec.Name {
			return Result{Err: failf(ErrInvalid, "service %s can't be renamed to %s: create another", v.Spec.Name, next.Name)}
		}
		if err := s.checkStopSignal(v.Spec.Task.StopSignal, next.Task.StopSignal); err != nil {
			return Result{Err: fmt.Errorf("service %s: %w", v.Spec.Name, err)}
		}
		if err := s.checkBalance(next, v.Spec); err != nil {
			return Result{Err: err}
		}
	}
	if c.Replicas != nil {
		if v.Spec.Global() {
			return Result{Err: failf(ErrInvalid, "service %s can't be scaled: it is of mode %s, with one task on each node", v.Spec.Name, v.Spec.Mode)}
		}
		next.Replicas = *c.Replicas
	}
	if c.Rollback {
		if v.Previous == nil && v.Canary != nil {
			return Result{Err: failf(ErrInvalid, "service %s has nothing to roll back: %s", v.Spec.Name, v.Canary.Message)}
		}
		if v.Previous == nil {
			return Result{Err: failf(ErrInvalid, "service %s does not have a previous spec", v.Spec.Name)}
		}
		next = v.Previous.Clone()
	}
	if next.Attaches() != v.Spec.Attaches() {
		return Result{Err: failf(ErrInvalid, "service %s: a service can't change between running a program and selecting containers with --attach: create another", v.Spec.Name)}
	}
	if next.Global() != v.Spec.Global() || next.Job() != v.Spec.Job() {
		return Result{Err: failf(ErrInvalid, "service %s: the mode of a service can't be changed: create another", v.Spec.Name)}
	}
	if err := s.volumes.admitUpdate(v, v, next); err != nil {
		return Result{Err: err}
	}
	before, was := v.Service, v.beforeChange()
	var u undo
	spare(s.network, next.Networks, &u)
	if err := (routeMoves{&s.routing, s}).update(v, next, c); err != nil {
		u.run()
		return Result{Err: err}
	}
	s.decideRun(v, was, c.Rollback || c.Restore)
	s.keepPaused(v, before, c)
	if v.Runs != nil && !c.Rollback && !v.scaledToZero() && v.Spec.ForceUpdate > before.Spec.ForceUpdate {
		jobRuns{s}.begin(v, 0, c.Now)
	}
	if c.KeepPreviousSize {
		v.keepPreviousSize(before.Previous)
	}
	if c.Rollback {
		v.Update = &spec.UpdateStatus{State: spec.RollbackStarted, StartedAt: c.Now, Since: s.since(), Message: "manually requested rollback"}
	}
	noteUpdate(s, &before, &v.Service)
	out := v.Service
	return Result{Service: &out}
}

// respec gives a service another spec, or changes nothing.
func (s *State) respec(v *service, next spec.ServiceSpec, now int64) error {
	sp, err := s.serviceSpec(next)
	if err != nil {
		return err
	}
	if err := cmp.Or(s.checkServiceNames(sp, v.Spec), s.writers.check(v, sp)); err != nil {
		return err
	}
	for _, as := range [][]spec.NetworkAttachment{v.Spec.Networks, sp.Networks} {
		if n := s.networks[as[0].Network]; !n.Wired() && sp.Networks[0].Network != v.Spec.Networks[0].Network &&
			s.rules < levels.V0_4 {
			return failf(ErrInvalid, "service %s: a running service can't be connected to or disconnected from network %s: create another service", sp.Name, n.Name)
		}
	}
	var u undo
	if err := s.slotAddrs().prepare(v, sp, &u); err != nil {
		u.run()
		return err
	}
	vips, err := s.vips(v.Service, sp, &u)
	if err != nil {
		u.run()
		return err
	}
	ports, ingress, err := s.ports(v.Service, sp)
	var servers *spec.Outside
	if err == nil {
		servers, err = s.outside.prepare(v, sp, &u)
	}
	if err == nil {
		err = s.rewireAll(v, sp, &u)
	}
	if err != nil {
		u.run()
		return err
	}
	old, rev := v.Spec, v.rev
	if !s.sameTemplate(old, sp) {
		v.rev = s.index
		if v.Previous != nil && v.prevRev != 0 && s.sameTemplate(*v.Previous, sp) {
			v.rev = v.prevRev // what runs of it may stay
		}
	} else if s.rules >= levels.V0_3 && !samePull(old, sp) && !v.pulled() {
		v.rev = s.index // the change may be what its tasks lack
	}
	amends := s.rules >= levels.V0_3 && v.rev == rev && v.amendedBy(sp)
	s.touch(v.Spec.Networks)
	s.touch(sp.Networks)
	v.Spec, v.VIPs = sp, vips
	s.outside.set(v, servers)
	if s.slotAddrs().follow(v) || v.lacksMAC() {
		v.rev = s.index
	}
	jobRuns{s}.follow(v, old, rev, now)
	nameScopes{s}.follow(v, old)
	v.forgetCanary()
	if s.rules >= levels.V0_3 {
		v.Updated = max(v.Updated, now)
	}
	v.failsOver = v.failsOver && sp.OnMissingVolume == ""
	v.followReaderChoice(old)
	s.followStorage(v)
	s.renew(v)
	s.setPorts(v, ports, ingress)
	s.reroute(v, old.Routes, sp.Routes)
	s.bindService(v)
	if s.rules >= levels.V0_3 {
		s.retell(v)
	}
	joins := false
	if s.rules >= levels.V1_1 && s.sameTemplate(old, sp) {
		joins = v.joinUpdate(old)
	}
	if amends {
		v.renewPrevious(old)
	} else if !joins {
		v.Previous, v.prevRev = &old, rev
	}
	if joins && v.rev == rev {
		if v.Update.Paused() {
			v.resume(now)
		}
	} else if !amends || v.Update.Paused() {
		v.Update = nil
		if s.dirty(v) && !sp.Job() && !v.Canary.Active() { // a job begins anew
			v.Update = &spec.UpdateStatus{State: spec.Updating, StartedAt: now, Since: s.since(), Message: "update in progress"}
		}
	}
	return nil
}

// dirty tells whether a service has tasks that are to be replaced.
func (s *State) dirty(v *service) bool {
	return slices.ContainsFunc(v.tasks, func(t *task) bool {
		return t.Desired == spec.DesiredRunning && (t.rev != v.rev || t.Live() && !s.stays(v, t))
	})
}

// rewireAll brings the tasks of a service to the networks of sp.
func (s *State) rewireAll(v *service, sp spec.ServiceSpec, u *undo) error {
	want := taskNetworks(sp)
	onLAN := len(lansAmong(s.networks, want)) > 0
	for _, t := range v.tasks {
		if n := s.nodes[t.Node]; onLAN && n != nil && n.Level < levels.V0_4 {
			continue // its node would take the LAN for an overlay, so it is replaced
		}
		if t.holds() && t.Live() && unwired(t.wants()) == unwired(want) { // the others are replaced
			if err := s.rewire(t, want, u); err != nil {
				return fmt.Errorf("service %s: %w", sp.Name, err)
			}
		}
	}
	return nil
}

func (s *State) removeService(c *RemoveService) Result {
	v, err := s.service(c.Ref)
	if err != nil {
		return Result{Err: err}
	}
	out := v.Service
	v.removed = true
	s.outside.set(v, nil)
	s.slotAddrs().follow(v)
	s.renew(v)
	s.unnameService(v)
	s.removed[v.ID] = v
	s.volumes.dropOrphans()
	s.setPorts(v, nil, "")
	s.reroute(v, v.Spec.Routes, nil)
	s.bindService(v)
	s.event("service", "remove", v.ID, v.Spec.Name)
	s.touch(v.Spec.Networks)
	for _, t := range slices.Clone(v.tasks) {
		s.end(t, spec.DesiredRemove)
	}
	s.finish(v)
	return Result{Service: &out}
}

// finish forgets a removed service whose last task is gone, and frees its VIPs.
func (s *State) finish(v *service) {
	if !v.removed || len(v.tasks) > 0 {
		return
	}
	for _, a := range v.VIPs {
		s.release(a.Network, a.Addrs, v.holder())
	}
	delete(s.services, v.ID)
	for _, w := range v.networks {
		delete(w.services, v.ID)
	}
	s.depart(departed{id: v.ID, networks: v.networks})
	delete(s.removed, v.ID)
}

// slot returns the tasks of a slot, oldest first.
func (v *service) slot(slot int) []*task {
	find := func(slot int) int {
		i, _ := slices.BinarySearchFunc(v.tasks, slot, func(t *task, slot int) int { return cmp.Compare(t.Slot, slot) })
		return i
	}
	return v.tasks[find(slot):find(slot+1)]
}

// active counts the slots that have a task that is desired to run.
func (v *service) active() int {
	n, last := 0, -1
	for _, t := range v.tasks {
		if t.Slot != last && t.Desired == spec.DesiredRunning {
			n, last = n+1, t.Slot
		}
	}
	return n
}

// trim forgets the oldest released tasks of a slot beyond its history.
func (s *State) trim(v *service, slot int) {
	var old []*task
	for _, t := range v.slot(slot) {
		if t.Status.State.Ended() && !t.holds() {
			old = append(old, t)
		}
	}
	for keep := s.settings.History(); keep >= 0 && int64(len(old)) > max(keep, 1); {
		s.forget(old[0])
		old = old[1:]
	}
}
