package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// This file has the commands that begin, change and end a canary. The service keeps its old spec meanwhile, so
// nothing but a promotion can give its replicas the new version. A spec.Canary is replaced, never changed.

// tagLength is how many characters of a task's ID tell that it belongs to a canary.
const tagLength = 4

// JudgeCanary stores what the leader has seen of a canary, and ends the canary if there is a verdict.
type JudgeCanary struct {
	Service string `json:"service,omitempty" level:"11"` // ID
	Round   uint64 `json:"round,omitempty" level:"11"`   // refused with ErrConflict if the canary's is another
	// Progress replaces the canary's, but for the failed replicas, which the state counts itself.
	Progress spec.CanaryProgress `json:"progress,omitzero" level:"11"`
	Verdict  string              `json:"verdict,omitempty" level:"11"` // spec.CanaryPromoted, CanaryRolledBack or empty
	Reason   string              `json:"reason,omitempty" level:"11"`
	Now      int64               `json:"now,omitempty" level:"11"` // Unix milliseconds, the leader's clock
}

// withVersion returns sp with the settings of another spec that each version has for itself. Both versions share the
// other settings.
func withVersion(sp, of spec.ServiceSpec) spec.ServiceSpec {
	sp.Task, sp.ForceUpdate, sp.Labels, sp.Docker = of.Task, of.ForceUpdate, of.Labels, of.Docker
	sp.Constraints, sp.Platforms, sp.Spread, sp.MaxPerNode = of.Constraints, of.Platforms, of.Spread, of.MaxPerNode
	sp.Update, sp.Rollback, sp.ListenTimeout = of.Update, of.Rollback, of.ListenTimeout
	sp.RestartCondition, sp.RestartDelay = of.RestartCondition, of.RestartDelay
	sp.RestartMax, sp.RestartWindow = of.RestartMax, of.RestartWindow
	return sp
}

// changedFields returns the fields in which two specs differ.
func changedFields(a, b spec.ServiceSpec) (out []reflect.StructField) {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	empty := func(v reflect.Value) bool {
		return (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
	}
	for f := range x.Type().Fields() {
		p, q := x.FieldByIndex(f.Index), y.FieldByIndex(f.Index)
		if !(empty(p) && empty(q)) && !sameJSON(p.Interface(), q.Interface()) {
			out = append(out, f)
		}
	}
	return out
}

// carried returns the new version's spec with a change that the old version's gets.
func carried(candidate, was, now spec.ServiceSpec) spec.ServiceSpec {
	out := candidate
	for _, f := range changedFields(was, now) {
		reflect.ValueOf(&out).Elem().FieldByIndex(f.Index).Set(reflect.ValueOf(now).FieldByIndex(f.Index))
	}
	out.Task, out.Docker, out.Labels = candidate.Task, candidate.Docker, map[string]string{}
	if out.Task.RegistryAuth == was.Task.RegistryAuth {
		out.Task.RegistryAuth = now.Task.RegistryAuth
	}
	for k, value := range candidate.Labels {
		if _, had := was.Labels[k]; !had {
			out.Labels[k] = value
		}
	}
	for k, value := range now.Labels {
		if old, had := was.Labels[k]; !had || old != value {
			out.Labels[k] = value
		} else if own, has := candidate.Labels[k]; has {
			out.Labels[k] = own
		}
	}
	if len(out.Labels) == 0 {
		out.Labels = nil
	}
	return out
}

// endCanaryFirst tells what to do about a command that a canary doesn't allow.
func endCanaryFirst(v *service) string {
	return fmt.Sprintf("end the canary first, with %s or %s", advice.PromoteCanary.For(v.Spec.Name), advice.EndCanary.For(v.Spec.Name))
}

// change gives a service the spec of an update, with or without a canary.
func (s *State) change(v *service, next spec.ServiceSpec, c *UpdateService) error {
	if c.Canary == nil && !v.Canary.Active() {
		return s.respec(v, next, c.Now)
	}
	sp, err := s.serviceSpec(next)
	switch {
	case err != nil:
		return err
	case c.Canary == nil:
		return s.changeBoth(v, sp, c.Now)
	}
	if err := c.Canary.Validate(); err != nil {
		return failf(ErrInvalid, "service %s: canary: %w", sp.Name, err)
	}
	switch byFile := c.Canary.IfNeeded && s.rules >= levels.V0_4; {
	case c.Canary.End, byFile && v.Canary.Active() && s.sameTemplate(v.Spec, sp):
		return s.replaceCanary(v, sp, c.Now)
	case !s.sameTemplate(v.Spec, sp):
		return s.setCanary(v, sp, c)
	case v.Canary.Active():
		return failf(ErrInvalid, "service %s: the canary would run the old version again: "+
			"end it with %s", sp.Name, advice.EndCanary.For(sp.Name))
	case c.Canary.IfNeeded:
		return s.respec(v, sp, c.Now)
	}
	return failf(ErrInvalid, "service %s has no canary, and the update has no new version for one: "+
		"also change the image, the command or the environment", sp.Name)
}

// replaceCanary ends a canary with an ordinary update. The canary's replicas stay if they have the update's version.
func (s *State) replaceCanary(v *service, sp spec.ServiceSpec, now int64) error {
	const byFile = " by its stack file"
	c := v.Canary
	if !c.Active() {
		return s.respec(v, sp, now)
	}
	if s.sameTemplate(*c.Spec, sp) {
		next := *c
		next.Spec, v.Canary = &sp, &next
		err := s.promote(v, byFile, now)
		if err != nil {
			v.Canary = c
		}
		return err
	}
	// Only the update can fail, so it comes first. The rollback then keeps what the update has set for itself.
	if err := s.respec(v, sp, now); err != nil {
		return err
	}
	previous, rev := v.Previous, v.prevRev
	if s.dropCanary(v, byFile, now); s.Stale(v.ID) > 0 {
		v.Previous, v.prevRev = previous, rev
		v.Update = &spec.UpdateStatus{State: spec.Updating, StartedAt: now, Since: s.since(), Message: "update in progress"}
	}
	return nil
}

// changeBoth makes an ordinary update during a canary. It refuses one that would replace tasks.
func (s *State) changeBoth(v *service, sp spec.ServiceSpec, now int64) error {
	was := v.Spec
	if !s.sameTemplate(was, sp) || !slices.Equal(was.Constraints, sp.Constraints) ||
		!slices.Equal(was.Platforms, sp.Platforms) {
		return failf(ErrInvalid, "service %s has a canary, and this update would replace the old version's replicas: "+
			"%s, or change the new version with --canary", sp.Name, endCanaryFirst(v))
	}
	if err := sp.ValidateCanary(); err != nil {
		return failf(ErrInvalid, "service %s has a canary, which this update rules out (%w), so %s",
			sp.Name, err, endCanaryFirst(v))
	}
	if err := s.respec(v, sp, now); err != nil {
		return err
	}
	c := *v.Canary
	c.Spec = new(carried(*c.Spec, was, sp))
	v.Canary = &c
	s.retell(v.newVersion())
	return nil
}

// setCanary begins a canary with a spec, or changes the present one.
func (s *State) setCanary(v *service, sp spec.ServiceSpec, cmd *UpdateService) error {
	c := spec.Canary{Target: spec.DefaultCanaryPercent, StartedAt: cmd.Now}
	if v.Canary.Active() {
		c = *v.Canary
	}
	fresh := c.Spec == nil || !s.sameTemplate(*c.Spec, sp)
	old := withVersion(sp, v.Spec)
	byFile := cmd.Canary.IfNeeded && s.rules >= levels.V0_4
	if err := s.checkCanary(v, old, sp, fresh, byFile); err != nil {
		return failf(ErrInvalid, "service %s can't have this canary: %w", sp.Name, err)
	}
	if err := s.checkServiceNames(sp, v.Spec); err != nil {
		return err
	}
	auto := c.Auto
	if p := cmd.Canary.Percent; p != nil {
		c.Target = *p
	}
	if d := cmd.Canary.Auto; d != nil {
		c.Auto = *d
	}
	if c.Target == 0 && c.Auto > 0 {
		return failf(ErrInvalid, "service %s: a canary with a share of 0%% can't be compared: "+
			"give it a share, or decide yourself with --canary-auto 0", sp.Name)
	}
	if len(changedFields(v.Spec, old)) > 0 {
		if err := s.respec(v, old, cmd.Now); err != nil {
			return err
		}
	}
	if c.Tag == "" {
		c.Tag = s.newTag(v)
	}
	if fresh {
		c.Revision, c.ByFile = s.index, byFile
	}
	if fresh || c.Auto != auto {
		c.Round, c.Progress, c.Message = s.index, spec.CanaryProgress{}, ""
	}
	if c.Spec, c.Percent = &sp, min(c.Percent, c.Target); fresh || c.Percent < c.Target {
		c.State = spec.CanaryStarting
	}
	v.Update = nil
	s.announce(v, &c)
	s.retell(v.newVersion())
	return nil
}

// checkCanary reports why a service can't have two versions with these specs. fresh is set for a new version.
// A stack file can change what both versions share, because its former text undoes that.
func (s *State) checkCanary(v *service, old, sp spec.ServiceSpec, fresh, byFile bool) error {
	if v.Stable && s.slotAddrs().onLAN(v) {
		return errors.New("it keeps its addresses on the LAN, and two versions of a slot can't share one: " +
			"update it without a canary, or with --stable-addresses=false first")
	}
	if v.KeepsVolumes {
		return errors.New("its replica keeps data in a volume without a name, and two versions could corrupt that: " +
			"update it without a canary, or mount a tmpfs there")
	}
	if err := cmp.Or(old.ValidateCanary(), sp.ValidateCanary()); err != nil || !fresh {
		return err
	}
	var shared, behind []string
	for _, f := range changedFields(v.Spec, old) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name != "replicas" && (!byFile || name == "networks" || name == "endpoint_mode") {
			shared = append(shared, name)
		}
	}
	for _, n := range s.order {
		if !n.expelled && n.Level < levels.V0_3 {
			behind = append(behind, n.Name)
		}
	}
	slices.Sort(behind)
	switch {
	case len(shared) > 0:
		return fmt.Errorf("both versions share the setting %s, so a rollback couldn't undo its change: "+
			"change it in an update of its own", strings.Join(shared, ", "))
	case len(v.VIPs) == 0:
		return fmt.Errorf("it has no virtual IP on network %s to share: update it without a canary",
			s.networks[sp.Networks[0].Network].Name)
	case !sp.Global() && sp.Replicas == 0:
		return fmt.Errorf("it has no replicas: scale it up first")
	case v.Update.Active(), s.Stale(v.ID) > 0:
		return fmt.Errorf("its last update isn't complete: wait for it, resume it, or use %s", advice.RollBack.For(sp.Name))
	case len(behind) > 0:
		return fmt.Errorf("the Shoal on %s is below feature level %d, and would ignore the share: "+
			"upgrade it, or remove the node", spec.Few(behind), levels.V0_3)
	}
	return nil
}

// newTag returns an end of IDs that no old replica has. A canary that was rolled back passes its own on, so that its
// last tasks never count as old ones.
func (s *State) newTag(v *service) string {
	if v.Canary != nil && v.Canary.Tag != "" {
		return v.Canary.Tag
	}
	for try := 0; ; try++ {
		h := sha256.Sum256(fmt.Appendf(nil, "%s/%d/%d", v.ID, s.index, try))
		tag := strings.ToLower(base32.StdEncoding.EncodeToString(h[:5]))[:tagLength]
		if !slices.ContainsFunc(v.tasks, func(t *task) bool { return strings.HasSuffix(t.ID, tag) }) {
			return tag
		}
	}
}

// announce gives a service's canary another state or share, for nodes and people to hear of.
func (s *State) announce(v *service, c *spec.Canary) {
	v.Canary = c
	s.touch(v.Spec.Networks)
	s.renew(v)
	attrs := []string{"state", c.State, "message", c.Message}
	if c.Active() {
		attrs = []string{"state", c.State, "percent", strconv.Itoa(c.Percent), "target", strconv.Itoa(c.Target)}
	}
	s.event("service", "canary", v.ID, v.Spec.Name, attrs...)
}

// promote updates a service to its canary's spec. The canary's running tasks become the first new replicas.
func (s *State) promote(v *service, reason string, now int64) error {
	if c := v.Canary; !c.Active() {
		if c != nil {
			return failf(ErrInvalid, "service %s has no canary any more: %s", v.Spec.Name, c.Message)
		}
		return failf(ErrInvalid, "service %s has no canary: "+
			"begin one with %s", v.Spec.Name, advice.BeginCanary.For(v.Spec.Name))
	}
	if r := s.canaryReplicas(v); r.Running == 0 && r.Desired > 0 {
		return failf(ErrInvalid, "service %s: no replica of the canary runs: see 'shoal svc ps %[1]s', "+
			"and wait for one, or end the canary with %[2]s", v.Spec.Name, advice.EndCanary.For(v.Spec.Name))
	}
	was, tasks := *v, v.newVersion().tasks
	c := *v.Canary
	// Tasks keep running if an update returns to the previous spec, so the canary's passes for that.
	v.Canary, v.Previous, v.prevRev = nil, c.Spec, c.Revision
	if err := s.respec(v, *c.Spec, now); err != nil {
		v.Canary, v.Previous, v.prevRev = was.Canary, was.Previous, was.prevRev
		return err
	}
	for _, t := range tasks {
		if !running(t) { // an update watches only the tasks that it has made itself
			s.end(t, spec.DesiredShutdown)
		}
	}
	c.State, c.Tag, c.Spec, c.Percent, c.Message = spec.CanaryPromoted, "", nil, 0, "canary promoted"+reason
	s.announce(v, &c)
	return nil
}

// dropCanary ends a canary and its tasks. It doesn't touch the old replicas.
func (s *State) dropCanary(v *service, reason string, now int64) {
	for _, t := range v.newVersion().tasks {
		s.endFor(t, spec.DesiredShutdown, "its canary was rolled back")
	}
	c := *v.Canary
	c.State, c.Spec, c.Percent, c.Message = spec.CanaryRolledBack, nil, 0, "canary rolled back"+reason
	// A second rollback, or one that comes just after the managers' own, must not go back to an even older version.
	v.Previous, v.prevRev = nil, 0
	v.Update = &spec.UpdateStatus{State: spec.RollbackCompleted, StartedAt: now, CompletedAt: now, Message: c.Message}
	s.announce(v, &c)
}

// onRequest is the reason of what a person has asked for.
const onRequest = " on request"

// endCanary promotes a canary, or rolls it back, on request.
func (s *State) endCanary(v *service, c *UpdateService) Result {
	if !c.Promote {
		s.dropCanary(v, onRequest, c.Now)
	} else if err := s.promote(v, onRequest, c.Now); err != nil {
		return Result{Err: err}
	}
	s.event("service", "update", v.ID, v.Spec.Name)
	return Result{Service: new(v.Service)}
}

// forgetCanary drops the record of a canary that has ended, unless nodes still need its tag.
func (v *service) forgetCanary() {
	if v.Canary != nil && !v.Canary.Active() &&
		!slices.ContainsFunc(v.tasks, func(t *task) bool { return t.holds() && v.InCanary(t.ID) }) {
		v.Canary = nil
	}
}

func (s *State) judgeCanary(c *JudgeCanary) Result {
	v := s.services[c.Service]
	if v == nil || v.removed || !v.Canary.Active() || v.Canary.Round != c.Round {
		return Result{Err: failf(ErrConflict, "the canary of service %s has changed in the meantime", c.Service)}
	}
	next, had := *v.Canary, v.Canary.Progress
	next.Progress = c.Progress
	next.Progress.Old.Failures, next.Progress.New.Failures = had.Old.Failures, had.New.Failures
	v.Canary = &next
	switch c.Verdict {
	case spec.CanaryPromoted:
		if err := s.promote(v, ": "+c.Reason, c.Now); err != nil {
			s.dropCanary(v, ": it can't be promoted: "+err.Error(), c.Now)
		}
	case spec.CanaryRolledBack:
		s.dropCanary(v, ": "+c.Reason, c.Now)
	}
	return Result{}
}

// countFailure notes that a replica has ended by itself during a canary. An end with its node doesn't count.
func (s *State) countFailure(t *task) {
	v, state := s.services[t.Service], t.Status.State
	if v == nil || !v.Canary.Active() || t.Desired != spec.DesiredRunning || t.was != 0 || state == spec.TaskShutdown {
		return
	}
	of := v.version(v.InCanary(t.ID))
	if t.rev != of.rev || state == spec.TaskComplete && !of.Spec.Restarts(state) {
		return
	}
	c := *v.Canary
	if of.isCanary {
		c.Progress.New.Failures++
		why := t.Status.Message
		if s.rules >= levels.V0_4 { // viewers get the message, and it has no cause to hide a part by
			why = t.publicWhy()
		}
		c.Message = strings.TrimSuffix(fmt.Sprintf("task %s %s: %s", t.Name, state, why), ": ")
	} else {
		c.Progress.Old.Failures++
	}
	v.Canary = &c
}

// toldCanary returns what nodes need of a canary.
func toldCanary(c *spec.Canary) *spec.Canary {
	if c == nil || c.Tag == "" {
		return nil
	}
	return &spec.Canary{State: c.State, Percent: c.Percent, Tag: c.Tag}
}

// checkStoredCanary refuses the canary of a snapshot that can't be planned for.
func checkStoredCanary(v *service) error {
	c := v.Canary
	if !c.Active() || v.removed {
		return nil
	}
	if c.Spec == nil || len(c.Tag) != tagLength || len(changedFields(withVersion(*c.Spec, v.Spec), v.Spec)) > 0 {
		return fmt.Errorf("service %s: its canary has no tag, or no spec that fits the service", v.Spec.Name)
	}
	return c.Spec.Validate()
}

// Canaries returns the services that have an active canary, by ID.
func (s *State) Canaries() []spec.Service {
	found := map[string]spec.Service{}
	for id, v := range s.services {
		if !v.removed && v.Canary.Active() {
			found[id] = v.Service
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b spec.Service) int { return cmp.Compare(a.ID, b.ID) })
}
