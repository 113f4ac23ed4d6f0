package state

import (
	"cmp"
	"encoding/json"
	"iter"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// This file has the one record for each stack that version 1.1 kept. It only serves the replay of that version's log.
// migrateDeploys turns the records into histories: see history.go.

const (
	// MaxDeployRecord bounds what is kept for one stack, in bytes of JSON. A larger record is dropped.
	MaxDeployRecord = 16 << 20
	// maxEmptyStacks is how many stacks without a service keep their records. A stack is empty for a moment
	// in its first deploy, or if a deploy prunes first.
	maxEmptyStacks = 100
)

// NoteDeploy says that a deploy or a rollback of a stack begins, unless End or Forget is set.
type NoteDeploy struct {
	Stack    string `json:"stack,omitempty" level:"28"`
	Rollback bool   `json:"rollback,omitempty" level:"28"`
	End      bool   `json:"end,omitempty" level:"28"`    // it has succeeded
	Forget   bool   `json:"forget,omitempty" level:"28"` // the stack is removed

	Version  uint64       `json:"version,omitempty" level:"28"`  // a rollback is refused with ErrConflict if the record has another
	Services []string     `json:"services,omitempty" level:"28"` // to be created or updated, by name as the next three
	Pruned   []string     `json:"pruned,omitempty" level:"28"`
	Secrets  []string     `json:"secrets,omitempty" level:"28"`
	Configs  []string     `json:"configs,omitempty" level:"28"`
	Needs    []DeployNeed `json:"needs,omitempty" level:"28"`
	Now      int64        `json:"now,omitempty" level:"28"` // Unix milliseconds, the leader's clock
}

// DeployNeed is an entry of depends_on. Only clients interpret it.
type DeployNeed struct {
	Service   string `json:"service,omitempty" level:"28"`
	On        string `json:"on,omitempty" level:"28"`
	Condition string `json:"condition,omitempty" level:"28"`
}

// FormerDeploy has the objects that a deploy has changed, as they were before. It is replaced, never changed.
type FormerDeploy struct {
	Until    int64              `json:"until,omitempty" level:"28"` // when the deploy began, in Unix milliseconds
	Empty    bool               `json:"empty,omitempty" level:"28"` // the stack had no service, so there is no way back
	Services []spec.ServiceSpec `json:"services,omitempty" level:"28"`
	Added    []string           `json:"added,omitempty" level:"28"`    // services that didn't exist
	Blobs    []spec.Blob        `json:"blobs,omitempty" level:"28"`    // without data: the state keeps these versions
	Networks map[string]string  `json:"networks,omitempty" level:"28"` // names of the services' networks, by ID
	Needs    []DeployNeed       `json:"needs,omitempty" level:"28"`
}

// deploy is the record of a stack's last deploy or rollback.
type deploy struct {
	Stack   string       `json:"stack,omitempty" level:"28"`
	Version uint64       `json:"version,omitempty" level:"28"`
	Needs   []DeployNeed `json:"needs,omitempty" level:"28"`
	Former  FormerDeploy `json:"former,omitzero" level:"28"`
	// Goal is what a rollback restores, until it has succeeded.
	Goal *FormerDeploy `json:"goal,omitempty" level:"28"`

	// These names of services are cleared at its success.
	Updated  []string `json:"updated,omitempty" level:"28"`
	Unmade   []string `json:"unmade,omitempty" level:"28"` // not created or updated yet
	Unpruned []string `json:"unpruned,omitempty" level:"28"`
}

// wayBack returns what the next rollback restores.
func (d *deploy) wayBack() *FormerDeploy { return cmp.Or(d.Goal, &d.Former) }

// deployEnv is what Deploys uses of the state.
type deployEnv interface {
	Index() uint64
	Service(ref string) (spec.Service, error)
	EachService() iter.Seq[*spec.Service]
	Blob(kind spec.BlobKind, ref string) (spec.Blob, error)
	Network(ref string) (spec.Network, error)
	falters(serviceID string) bool
	serviceNamed(name string) *service
}

// Deploys has the records.
type Deploys struct {
	env     deployEnv
	byStack map[string]*deploy
}

// awaitsEnd reports whether a stack's deploy, or its rollback, has begun and isn't known to have succeeded.
func (ds Deploys) awaitsEnd(stack string, rollback bool) bool {
	d := ds.byStack[stack]
	if d == nil || rollback != (d.Goal != nil) {
		return false
	}
	return rollback || len(d.Updated)+len(d.Unmade)+len(d.Unpruned) > 0
}

func (ds Deploys) all() (out []*FormerDeploy) {
	for _, d := range ds.byStack {
		out = append(out, &d.Former)
		if d.Goal != nil {
			out = append(out, d.Goal)
		}
	}
	return out
}

// keepBlobs takes the versions that rollbacks need out of a set of IDs.
func (ds Deploys) keepBlobs(unused map[string]bool) {
	for _, f := range ds.all() {
		for _, b := range f.Blobs {
			delete(unused, b.ID)
		}
	}
}

func (ds Deploys) note(c *NoteDeploy) error {
	if err := spec.ValidateName("stack", c.Stack); err != nil {
		return failf(ErrInvalid, "%w", err)
	}
	switch d := ds.byStack[c.Stack]; {
	case c.Forget:
		delete(ds.byStack, c.Stack)
	case c.End && ds.awaitsEnd(c.Stack, c.Rollback):
		d.Goal, d.Updated, d.Unmade, d.Unpruned = nil, nil, nil, nil
	case c.End:
	case c.Rollback && (d == nil || d.Version != c.Version):
		return failf(ErrConflict, "stack %s was changed by another command in the meantime: check the plan with --dry-run, "+
			"and roll back again", c.Stack)
	default:
		ds.begin(c, d)
	}
	return nil
}

// begin replaces the last record of a stack, which may be nil.
func (ds Deploys) begin(c *NoteDeploy, last *deploy) {
	filled := ds.stacksWithServices()
	d := &deploy{Stack: c.Stack, Version: ds.env.Index(), Needs: c.Needs, Unmade: slices.Clone(c.Services), Unpruned: slices.Clone(c.Pruned)}
	d.Former = FormerDeploy{Until: c.Now, Empty: !filled[c.Stack], Needs: cmp.Or(last, d).Needs}
	if c.Rollback {
		d.Goal, d.Needs = last.wayBack(), last.wayBack().Needs
	}
	// Nobody wants to return to the middle of a change, so the next attempt joins it.
	switch {
	case c.Rollback && last.Goal != nil:
		d.Former = last.Former
	case !c.Rollback && last != nil && ds.failed(last):
		d.Former = *last.wayBack()
	}
	d.Former = ds.withBlobs(ds.withServices(d.Former, c), c)
	d.Updated = slices.Clone(c.Services)
	ds.byStack[c.Stack] = d
	if text, _ := json.Marshal(d); len(text) > MaxDeployRecord { // plain values, which commands have brought as JSON
		delete(ds.byStack, c.Stack)
	}
	empty := slices.DeleteFunc(slices.Collect(maps.Values(ds.byStack)), func(o *deploy) bool { return filled[o.Stack] })
	slices.SortFunc(empty, func(a, b *deploy) int { return cmp.Compare(b.Version, a.Version) })
	for _, o := range empty[min(len(empty), maxEmptyStacks):] {
		delete(ds.byStack, o.Stack)
	}
}

// failed reports whether a deploy has left changes unmade, or one of its services falters, or is paused or rolled back.
func (ds Deploys) failed(d *deploy) bool {
	return len(d.Unmade)+len(d.Unpruned) > 0 || slices.ContainsFunc(d.Updated, func(name string) bool {
		v := ds.service(name)
		return v != nil && (v.Update.Paused() || v.Update.Back() || ds.env.falters(v.ID))
	})
}

// falters reports whether a service lacks replicas or completions, because a task of its spec has failed or finds no node.
func (s *State) falters(serviceID string) bool {
	v := s.services[serviceID]
	lacks := s.Running(serviceID) < s.Desired(serviceID)
	return lacks && v.Runs == nil && slices.ContainsFunc(v.tasks, func(t *task) bool {
		st := t.Status
		return t.rev == v.rev && (st.State == spec.TaskFailed || st.State == spec.TaskRejected || t.Node == "" && st.Message != "")
	})
}

// service returns the service of exactly this name, or nil.
func (ds Deploys) service(name string) *spec.Service {
	if v, err := ds.env.Service(name); err == nil && v.Spec.Name == name {
		return &v
	}
	return nil
}

func (ds Deploys) stacksWithServices() map[string]bool {
	out := map[string]bool{}
	for v := range ds.env.EachService() {
		out[v.Spec.Labels[spec.LabelStack]] = true
	}
	return out
}

// withServices adds the services of a command that f lacks. It copies none of another stack, because the stack's users
// can read the record.
func (ds Deploys) withServices(f FormerDeploy, c *NoteDeploy) FormerDeploy {
	has, networks := map[string]bool{}, map[string]string{}
	for _, sp := range f.Services {
		has[sp.Name] = true
	}
	for _, name := range f.Added {
		has[name] = true
	}
	maps.Copy(networks, f.Networks)
	f.Services, f.Added, f.Networks = slices.Clip(f.Services), slices.Clip(f.Added), networks
	for _, name := range slices.Concat(c.Services, c.Pruned) {
		switch v := ds.service(name); {
		case has[name]:
		case v == nil:
			f.Added = append(f.Added, name)
		case v.Spec.Labels[spec.LabelStack] == c.Stack:
			f.Services = append(f.Services, v.Spec.Clone())
			for _, a := range v.Spec.Networks {
				n, _ := ds.env.Network(a.Network) // a network in use exists
				networks[a.Network] = n.Name
			}
		}
		has[name] = true
	}
	return f
}

// withBlobs is withServices for secrets and configs.
func (ds Deploys) withBlobs(f FormerDeploy, c *NoteDeploy) FormerDeploy {
	f.Blobs = slices.Clip(f.Blobs)
	add := func(kind spec.BlobKind, names []string) {
		for _, name := range names {
			b, err := ds.env.Blob(kind, name)
			same := func(o spec.Blob) bool { return o.Kind == kind && o.Name == b.Name }
			if err == nil && b.Labels[spec.LabelStack] == c.Stack && !slices.ContainsFunc(f.Blobs, same) {
				f.Blobs = append(f.Blobs, spec.Blob{ID: b.ID, Kind: kind, Name: b.Name, Labels: b.Labels})
			}
		}
	}
	add(spec.KindSecret, c.Secrets)
	add(spec.KindConfig, c.Configs)
	return f
}

// follow notes the progress of a deploy after any command. It forgets a stack whose last service is removed, by
// whichever client, unless the deploy itself prunes that service.
func (ds Deploys) follow(c Command, r Result) {
	if r.Err != nil || r.Service == nil {
		return
	}
	name, d := r.Service.Spec.Name, ds.byStack[r.Service.Spec.Labels[spec.LabelStack]]
	named := func(o string) bool { return o == name }
	switch {
	case d == nil:
	case c.RemoveService == nil:
		d.Unmade = slices.DeleteFunc(d.Unmade, named)
	case slices.Contains(d.Unpruned, name):
		d.Unpruned = slices.DeleteFunc(d.Unpruned, named)
	case !ds.stacksWithServices()[d.Stack]:
		delete(ds.byStack, d.Stack)
	}
}

func (ds Deploys) snapshot() []*deploy {
	return slices.SortedFunc(maps.Values(ds.byStack), func(a, b *deploy) int { return cmp.Compare(a.Stack, b.Stack) })
}

func (ds Deploys) restore(in []*deploy) {
	for _, d := range in {
		if d != nil {
			ds.byStack[d.Stack] = d
		}
	}
}

// migrateDeploys gives each stack with a record a history of two deploys: the record's way back, and what runs now.
func migrateDeploys(s *State) {
	for _, d := range s.deploys.snapshot() {
		f, h := d.wayBack(), s.histories.ensure(d.Stack)
		last := s.histories.present(h, spec.DeployFiles, d.Former.Until)
		last.Needs, last.Outcome = d.Needs, spec.DeploySucceeded
		if d.Goal != nil || s.deploys.failed(d) {
			last.Outcome = spec.DeployFailed
		}
		if !f.Empty {
			first := last.clone()
			first.Kind, first.Outcome, first.Needs, first.Began = spec.DeployFound, spec.DeploySucceeded, f.Needs, f.Until
			maps.Copy(h.Networks, f.Networks)
			for _, sp := range f.Services {
				first.Services[sp.Name] = h.keep(sp)
				last.Undo[sp.Name] = first.Services[sp.Name]
			}
			for _, name := range f.Added {
				delete(first.Services, name)
				last.Undo[name] = ""
			}
			for _, b := range f.Blobs {
				first.Blobs[blobKey(b)], last.UndoBlobs[blobKey(b)] = b, b
			}
			h.add(first)
		}
		h.add(last)
	}
	clear(s.deploys.byStack)
}
