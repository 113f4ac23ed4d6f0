package state

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// This file decides which changes of a service replace its tasks.

// sameTemplate tells whether tasks made from a are as tasks made from b.
// Tasks change their networks while they run, except for host and none.
func (s *State) sameTemplate(a, b spec.ServiceSpec) bool {
	if s.rules >= levels.V0_3 {
		a.Task, b.Task = noticeable(a.Task), noticeable(b.Task)
	}
	return a.ForceUpdate == b.ForceUpdate && unwired(a.Networks) == unwired(b.Networks) && sameJSON(a.Task, b.Task)
}

// unwired returns the network host or none, if that is the one of some attachments; otherwise "".
func unwired(as []spec.NetworkAttachment) string {
	if len(as) > 0 && (as[0].Network == spec.HostNetwork || as[0].Network == spec.NoneNetwork) {
		return as[0].Network
	}
	return ""
}

func sameJSON[T any](a, b T) bool {
	x, _ := json.Marshal(a) // plain values: can't fail
	y, _ := json.Marshal(b)
	return bytes.Equal(x, y)
}

// noticeable returns a spec in one spelling, without the fields that a running task can't notice.
// It is a rule of the log: a change to it needs a new feature level.
func noticeable(t spec.TaskSpec) spec.TaskSpec {
	t = t.Clone()
	t.RegistryAuth, t.Pull = "", ""
	if t.Log.OnlyFiles() {
		t.Log.Driver = ""
	}
	t.Image = shortImage(t.Image)
	t.Command = append([]string{}, t.Command...)
	t.StopGrace, t.WriterLease = t.Grace(), time.Duration(t.Lease())
	t.Log.Size, t.Log.Files = cmp.Or(t.Log.Size, spec.DefaultLogSize), cmp.Or(t.Log.Files, spec.DefaultLogFiles)
	// Of entries with one key, the order decides which one counts.
	for _, list := range [][]string{t.Env, t.Ulimits} {
		sortByKey(list, "=")
	}
	for _, list := range [][]string{t.ExtraHosts, t.DNSOptions, t.SecurityOpt} {
		sortByKey(list, ":=")
	}
	for _, list := range [][]string{t.CapAdd, t.CapDrop} {
		for i, c := range list {
			list[i] = strings.TrimPrefix(strings.ToUpper(c), "CAP_")
		}
	}
	for _, set := range []*[]string{&t.CapAdd, &t.CapDrop, &t.Groups, &t.Devices, &t.Expose, &t.HostNamespaces} {
		slices.Sort(*set)
		*set = slices.Compact(*set)
	}
	for i := range t.Mounts {
		m := &t.Mounts[i]
		m.Target, m.Labels, m.CreateSrc = m.Path(), nil, false
		m.Driver, m.Propagation = cmp.Or(m.Driver, "local"), cmp.Or(m.Propagation, "rprivate")
		m.Recursive = cmp.Or(m.Recursive, spec.RecursiveEnabled)
	}
	slices.SortFunc(t.Mounts, func(a, b spec.Mount) int { return cmp.Compare(a.Target, b.Target) }) // nodes mount by depth
	for kind, refs := range map[spec.BlobKind][]spec.BlobRef{spec.KindSecret: t.Secrets, spec.KindConfig: t.Configs} {
		for i, r := range refs {
			refs[i] = spec.BlobRef{ID: r.ID, Target: r.Path(kind, t.Image != ""), UID: cmp.Or(r.UID, "0"), GID: cmp.Or(r.GID, "0"), Mode: r.FileMode()}
		}
		slices.SortFunc(refs, func(a, b spec.BlobRef) int { return cmp.Compare(a.Target, b.Target) })
	}
	return t
}

// sortByKey sorts entries by the text before their first separator. Those with one key keep their order.
func sortByKey(list []string, separators string) {
	key := func(s string) string {
		if i := strings.IndexAny(s, separators); i >= 0 {
			return s[:i]
		}
		return s
	}
	slices.SortStableFunc(list, func(a, b string) int { return cmp.Compare(key(a), key(b)) })
}

// shortImage returns an image's name without the default registry and tag.
func shortImage(image string) string {
	name, digest, _ := strings.Cut(image, "@")
	name = strings.TrimPrefix(strings.TrimPrefix(name, "docker.io/"), "library/")
	return strings.TrimSuffix(name, ":latest") + "@" + digest
}

// samePull tells whether two specs get their image in the same way.
func samePull(a, b spec.ServiceSpec) bool {
	return a.Task.RegistryAuth == b.Task.RegistryAuth && a.Task.Pull == b.Task.Pull
}

// pulled tells whether a task of the present template has got as far as its program.
func (v *service) pulled() bool {
	return slices.ContainsFunc(v.tasks, func(t *task) bool {
		st := t.Status.State
		return t.rev == v.rev && (t.started != 0 || st >= spec.TaskStarting && st <= spec.TaskComplete)
	})
}

// amendedBy tells whether a spec only brings a new registry login, or resumes a paused update.
// Neither is a change to roll back, so the previous spec stays.
func (v *service) amendedBy(sp spec.ServiceSpec) bool {
	login := sp.Task.RegistryAuth != v.Spec.Task.RegistryAuth
	sp.Task.RegistryAuth = v.Spec.Task.RegistryAuth
	return (login || v.Update.Paused()) && sameJSON(v.Spec, sp)
}

// renewPrevious gives the previous spec the service's new login, if it had the same one as old.
// A rollback would otherwise pull with a password that has expired.
func (v *service) renewPrevious(old spec.ServiceSpec) {
	if p := v.Previous; p != nil && old.Task.RegistryAuth != "" && p.Task.RegistryAuth == old.Task.RegistryAuth {
		renewed := *p
		renewed.Task.RegistryAuth = v.Spec.Task.RegistryAuth
		v.Previous = &renewed
	}
}

// retell gives the tasks that stay the service's way to pull. Their nodes may have to pull again.
func (s *State) retell(v *service) {
	s.forgetOldLogins(v)
	want := v.Spec.Task
	for i, t := range v.tasks {
		if t.rev == v.rev && (t.Live() || t.holds()) && (t.Spec.RegistryAuth != want.RegistryAuth || t.Spec.Pull != want.Pull) {
			t.changeSpec(func(sp *spec.TaskSpec) { sp.RegistryAuth, sp.Pull = want.RegistryAuth, want.Pull })
			shareSpec(v.tasks, i)
			s.touchTask(t)
		}
	}
}
