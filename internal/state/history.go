package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"iter"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// A client carries a deploy out, in many commands. It first opens a record, which begins as a copy of the stack. Each of
// its commands names that record, and changes it like the stack. Other commands don't. So a closed record is the whole stack
// as its deploy has left it. historyback.go says what a rollback restores.

// ChangeHistory opens or closes the record of a deploy, or forgets a stack.
type ChangeHistory struct {
	Stack  string `json:"stack,omitempty" level:"30"`
	Now    int64  `json:"now,omitempty" level:"30"` // Unix milliseconds, the leader's clock
	Forget bool   `json:"forget,omitempty" level:"30"`

	// Close is the number of the record that gets Outcome. The leader also closes one that has failed, when it runs well.
	Close   int    `json:"close,omitempty" level:"30"`
	Outcome string `json:"outcome,omitempty" level:"30"`
	Reason  string `json:"reason,omitempty" level:"30"`
	Made    bool   `json:"made,omitempty" level:"30"`

	// The others open one.
	Kind   string       `json:"kind,omitempty" level:"30"`
	Author string       `json:"author,omitempty" level:"30"`
	Needs  []DeployNeed `json:"needs,omitempty" level:"30"`
	To     int          `json:"to,omitempty" level:"30"`
	Chosen bool         `json:"chosen,omitempty" level:"30"`
	// Version is the history's when the plan was made. A rollback is refused if another deploy has begun since.
	Version uint64 `json:"version,omitempty" level:"30"`
}

// DeployRef names a record.
type DeployRef struct {
	Stack  string `json:"stack,omitempty" level:"30"`
	Number int    `json:"number,omitempty" level:"30"`
}

// Deploy is a record. Services are keys of their history's specs, and blobs have no data.
type Deploy struct {
	Number int    `json:"number,omitempty" level:"30"`
	Index  uint64 `json:"index,omitempty" level:"30"` // of its beginning
	Kind   string `json:"kind,omitempty" level:"30"`
	To     int    `json:"to,omitempty" level:"30"`     // of a rollback
	Chosen bool   `json:"chosen,omitempty" level:"30"` // its user has named To
	Author string `json:"author,omitempty" level:"30"`
	Began  int64  `json:"began,omitempty" level:"30"` // Unix milliseconds, like Ended
	Ended  int64  `json:"ended,omitempty" level:"30"`

	Outcome   string `json:"outcome,omitempty" level:"30"`
	Reason    string `json:"reason,omitempty" level:"30"`
	Made      bool   `json:"made,omitempty" level:"30"`      // its client has made all changes
	Recovered bool   `json:"recovered,omitempty" level:"30"` // it has failed, and has run well later

	Services map[string]string    `json:"services,omitempty" level:"30"` // by name
	Blobs    map[string]spec.Blob `json:"blobs,omitempty" level:"30"`    // by blobKey
	Needs    []DeployNeed         `json:"needs,omitempty" level:"30"`
	Canaries []string             `json:"canaries,omitempty" level:"30"` // names of the services that it has left with one
	// Undo and UndoBlobs have what it has changed, as it was before. "" stands for a service that didn't exist.
	Undo      map[string]string    `json:"undo,omitempty" level:"30"`
	UndoBlobs map[string]spec.Blob `json:"undo_blobs,omitempty" level:"30"`
}

// RanWell reports whether a plain rollback may return to the deploy.
func (d *Deploy) RanWell() bool { return d.Outcome == spec.DeploySucceeded || d.Recovered }

func (d *Deploy) open() bool {
	return d.Outcome == spec.DeployRunning || d.Outcome == spec.DeployDetached
}

// clone returns a copy whose maps can be written to.
func (d *Deploy) clone() *Deploy {
	out := *d
	out.Services, out.Undo = writable(d.Services), writable(d.Undo)
	out.Blobs, out.UndoBlobs = writable(d.Blobs), writable(d.UndoBlobs)
	return &out
}

func writable[V any](m map[string]V) map[string]V {
	out := make(map[string]V, len(m))
	maps.Copy(out, m)
	return out
}

// History has the last deploys of a stack. Readers must not change it.
type History struct {
	Stack   string    `json:"stack,omitempty" level:"30"`
	Version uint64    `json:"version,omitempty" level:"30"` // index of the last beginning or change of a deploy
	Deploys []*Deploy `json:"deploys,omitempty" level:"30"` // oldest first
	// Specs has each spec of the deploys once, by its checksum.
	Specs    map[string]keptSpec `json:"specs,omitempty" level:"30"`
	Networks map[string]string   `json:"networks,omitempty" level:"30"` // names of the specs' networks, by ID
	// Storage has the volumes without names of removed services, by the service's name.
	Storage map[string]storage `json:"storage,omitempty" level:"30"`
}

type keptSpec struct {
	Spec  spec.ServiceSpec `json:"spec,omitzero" level:"30"`
	Bytes int              `json:"bytes,omitempty" level:"30"` // as JSON
}

// Last returns the newest deploy.
func (h *History) Last() *Deploy { return h.Deploys[len(h.Deploys)-1] }

// Spec returns the spec of a key in a deploy.
func (h *History) Spec(key string) spec.ServiceSpec { return h.Specs[key].Spec }

func (h *History) add(d *Deploy) {
	d.Number = 1
	if len(h.Deploys) > 0 {
		d.Number = h.Last().Number + 1
	}
	h.Deploys = append(h.Deploys, d)
}

// specKey returns the checksum and the size of a spec. A new login or a forced update makes no other version.
func specKey(sp spec.ServiceSpec) (key string, bytes int) {
	sp.Task.RegistryAuth, sp.ForceUpdate = "", 0
	text, _ := json.Marshal(sp) // plain values: can't fail
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:12]), len(text)
}

// keep stores a spec, and returns its key.
func (h *History) keep(sp spec.ServiceSpec) string {
	key, bytes := specKey(sp)
	if _, known := h.Specs[key]; !known {
		h.Specs[key] = keptSpec{sp.Clone(), bytes}
	}
	return key
}

func blobKey(b spec.Blob) string { return string(b.Kind) + " " + b.Name }

func withoutData(b *spec.Blob) spec.Blob {
	return spec.Blob{ID: b.ID, Kind: b.Kind, Name: b.Name, Labels: b.Labels}
}

// trim drops the oldest deploys beyond the limits, and what only they need. It spares the last two, and the last that ran well.
func (h *History) trim() {
	var good *Deploy
	for _, d := range h.Deploys[:len(h.Deploys)-1] {
		if d.RanWell() {
			good = d
		}
	}
	oldest := h.Last().Number - spec.KeptDeploys + 1
	for ; ; oldest++ {
		h.Deploys = slices.DeleteFunc(h.Deploys, func(d *Deploy) bool { return d.Number < oldest && d != good })
		if h.sweep() <= MaxDeployRecord || oldest >= h.Last().Number-1 {
			return
		}
	}
}

// sweep drops what no deploy needs, and returns the size of the other specs.
func (h *History) sweep() (bytes int) {
	keys, names, networks := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, d := range h.Deploys {
		for _, services := range []map[string]string{d.Services, d.Undo} {
			for name, key := range services {
				keys[key], names[name] = true, true
			}
		}
	}
	maps.DeleteFunc(h.Specs, func(key string, _ keptSpec) bool { return !keys[key] })
	for _, k := range h.Specs {
		bytes += k.Bytes
		for _, a := range k.Spec.Networks {
			networks[a.Network] = true
		}
	}
	maps.DeleteFunc(h.Networks, func(id, _ string) bool { return !networks[id] })
	maps.DeleteFunc(h.Storage, func(name string, _ storage) bool { return !names[name] })
	return bytes
}

// Histories is the part of the state that lets stacks be rolled back.
type Histories struct {
	s       *State
	byStack map[string]*History
}

// Histories returns a view that is valid as long as the state may be read.
func (s *State) Histories() Histories { return s.histories }

// Of returns the history of a stack, or nil.
func (hs Histories) Of(stack string) *History { return hs.byStack[stack] }

// FormerServices yields the specs that rollbacks of stacks can restore, in no order.
func (hs Histories) FormerServices() iter.Seq[spec.ServiceSpec] {
	var all []spec.ServiceSpec
	for _, h := range hs.byStack {
		for _, k := range h.Specs {
			all = append(all, k.Spec)
		}
	}
	for _, f := range hs.s.deploys.all() {
		all = append(all, f.Services...)
	}
	return slices.Values(all)
}

// keepBlobs takes the versions that rollbacks need out of a set of IDs.
func (hs Histories) keepBlobs(unused map[string]bool) {
	if len(unused) == 0 {
		return
	}
	for _, h := range hs.byStack {
		for _, d := range h.Deploys {
			for _, blobs := range []map[string]spec.Blob{d.Blobs, d.UndoBlobs} {
				for _, b := range blobs {
					delete(unused, b.ID)
				}
			}
		}
	}
}

func (hs Histories) ensure(stack string) *History {
	if hs.byStack[stack] == nil {
		hs.put(&History{Stack: stack})
	}
	return hs.byStack[stack]
}

func (hs Histories) put(h *History) {
	h.Specs, h.Networks, h.Storage = writable(h.Specs), writable(h.Networks), writable(h.Storage)
	for i, d := range h.Deploys {
		h.Deploys[i] = d.clone()
	}
	hs.byStack[h.Stack] = h
}

// servicesOf returns the services of a stack, in no order.
func (hs Histories) servicesOf(stack string) (out []*service) {
	for _, v := range hs.s.services {
		if !v.removed && spec.StackOf(v.Spec.Labels) == stack && v.Spec.Labels[spec.LabelOneOff] == "" {
			out = append(out, v)
		}
	}
	return out
}

// keep is History.keep for a service as it is now.
func (hs Histories) keep(h *History, sp spec.ServiceSpec) string {
	for _, a := range sp.Networks {
		if n := hs.s.networks[a.Network]; n != nil {
			h.Networks[n.ID] = n.Name
		}
	}
	return h.keep(sp)
}

// present returns a record of a stack as it is.
func (hs Histories) present(h *History, kind string, now int64) *Deploy {
	d := (&Deploy{Index: hs.s.index, Kind: kind, Began: now}).clone()
	for _, v := range hs.servicesOf(h.Stack) {
		d.Services[v.Spec.Name] = hs.keep(h, v.Spec)
	}
	for _, b := range hs.s.blobs {
		if !b.Superseded && spec.StackOf(b.Labels) == h.Stack {
			d.Blobs[blobKey(*b)] = withoutData(b)
		}
	}
	h.Version = hs.s.index
	return d
}

func (hs Histories) change(c *ChangeHistory) Result {
	if err := spec.ValidateName("stack", c.Stack); err != nil {
		return Result{Err: failf(ErrInvalid, "%w", err)}
	}
	h := hs.byStack[c.Stack]
	switch {
	case c.Forget:
		delete(hs.byStack, c.Stack)
		return Result{}
	case c.Close != 0:
		return Result{Err: hs.close(c)}
	case c.Kind == spec.DeployRollback && (h == nil || h.Last().Index > c.Version):
		return Result{Err: failf(ErrConflict, "stack %s was changed by another command in the meantime: check the plan with --dry-run, "+
			"and roll back again", c.Stack)}
	}
	stale := h != nil && h.Version != c.Version
	return Result{Deploy: hs.begin(c).Number, Stale: stale}
}

func (hs Histories) begin(c *ChangeHistory) *Deploy {
	h := hs.ensure(c.Stack)
	d := hs.present(h, c.Kind, c.Now)
	if len(h.Deploys) == 0 && len(d.Services) > 0 {
		found := d.clone()
		found.Kind, found.Outcome, found.Needs = spec.DeployFound, spec.DeploySucceeded, c.Needs
		h.add(found)
	}
	if len(h.Deploys) > 0 && h.Last().open() {
		h.Last().Outcome, h.Last().Ended = spec.DeploySuperseded, c.Now
	}
	d.To, d.Chosen, d.Author, d.Needs, d.Outcome = c.To, c.Chosen, c.Author, c.Needs, spec.DeployRunning
	h.add(d)
	h.trim()
	if len(h.Deploys) == 1 {
		hs.dropEmptyStacks()
	}
	return d
}

func (hs Histories) dropEmptyStacks() {
	filled := hs.s.deploys.stacksWithServices()
	empty := slices.DeleteFunc(hs.snapshot(), func(h *History) bool { return filled[h.Stack] })
	slices.SortStableFunc(empty, func(a, b *History) int { return cmp.Compare(b.Version, a.Version) })
	for _, h := range empty[min(len(empty), maxEmptyStacks):] {
		delete(hs.byStack, h.Stack)
	}
}

func (hs Histories) close(c *ChangeHistory) error {
	h := hs.byStack[c.Stack]
	if h != nil && h.Last().Number == c.Close && h.Last().Outcome == spec.DeployFailed {
		h.Last().Recovered = h.Last().Recovered || c.Outcome == spec.DeploySucceeded
		return nil
	}
	if err := hs.admit(&DeployRef{c.Stack, c.Close}); err != nil {
		return err
	}
	d := h.Last()
	d.Outcome, d.Reason, d.Made = c.Outcome, c.Reason, d.Made || c.Made
	if !d.open() {
		d.Ended = c.Now
	}
	for _, name := range d.Canaries {
		if v := hs.s.serviceNamed(name); v != nil && d.RanWell() {
			d.Services[name] = hs.keep(h, v.Spec) // the canary may have been promoted
		}
	}
	h.sweep()
	return nil
}

// admit refuses a command of a deploy that has ended. ref may be nil.
func (hs Histories) admit(ref *DeployRef) error {
	if ref == nil {
		return nil
	}
	h := hs.byStack[ref.Stack]
	if h == nil {
		return failf(ErrConflict, "stack %.80s was removed in the meantime", ref.Stack)
	}
	last := h.Last()
	if last.Number != ref.Number {
		return failf(ErrConflict, "%s %d of stack %s has ended this one", last.Kind, last.Number, ref.Stack)
	}
	if !last.open() {
		return failf(ErrConflict, "%s %d of stack %s has ended", last.Kind, last.Number, ref.Stack)
	}
	return nil
}

// formerStorage returns the storage with which a new service begins: none, unless a stack's rollback brings it back.
func (hs Histories) formerStorage(sp spec.ServiceSpec) storage {
	h := hs.byStack[spec.StackOf(sp.Labels)]
	if h == nil || !h.Last().open() || h.Last().Kind != spec.DeployRollback {
		return storage{}
	}
	return storage{Kept: slices.Clone(h.Storage[sp.Name].Kept)}
}

func (hs Histories) snapshot() []*History {
	return slices.SortedFunc(maps.Values(hs.byStack), func(a, b *History) int { return cmp.Compare(a.Stack, b.Stack) })
}

func (hs Histories) restore(in []*History) {
	for _, h := range in {
		if h != nil && len(h.Deploys) > 0 && !slices.Contains(h.Deploys, nil) {
			hs.put(h)
		}
	}
}
