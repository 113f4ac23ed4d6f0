package state

import (
	"cmp"
	"crypto/subtle"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// CreateBlob makes a secret or a config.
type CreateBlob struct {
	Blob spec.Blob `json:"blob,omitempty" level:"2"` // without Version
}

// ReplaceBlob makes Blob the current version of the secret or config of its name. If its ID is
// that of a kept version, that one becomes current, with the new labels.
type ReplaceBlob struct {
	Blob spec.Blob `json:"blob,omitempty" level:"8"` // without Version
}

// UpdateBlob changes the labels of a secret or a config.
type UpdateBlob struct {
	Kind    spec.BlobKind     `json:"kind,omitempty" level:"2"`
	Ref     string            `json:"ref,omitempty" level:"2"`
	Labels  map[string]string `json:"labels,omitempty" level:"2"`
	Updated int64             `json:"updated,omitempty" level:"2"` // Unix milliseconds
}

// RemoveBlob removes a secret or a config that no service uses, with all its versions.
// The ID of a superseded version removes only that one.
type RemoveBlob struct {
	Kind spec.BlobKind `json:"kind,omitempty" level:"2"`
	Ref  string        `json:"ref,omitempty" level:"2"`
}

// blob finds one by ref: full ID, name, then prefix of an ID.
func (s *State) blob(kind spec.BlobKind, ref string) (*spec.Blob, error) {
	if b := s.blobs[ref]; b != nil && b.Kind == kind {
		return b, nil
	}
	for _, b := range s.blobs {
		if b.Kind == kind && b.Name == ref && !b.Superseded {
			return b, nil
		}
	}
	return byPrefix(string(kind), ref, s.blobs, func(b *spec.Blob) bool { return b.Kind == kind })
}

// Blob finds a secret or a config by ref.
func (s *State) Blob(kind spec.BlobKind, ref string) (spec.Blob, error) {
	b, err := s.blob(kind, ref)
	if err != nil {
		return spec.Blob{}, err
	}
	return b.Clone(), nil
}

// Blobs are the current versions of all secrets, or all configs, by name.
func (s *State) Blobs(kind spec.BlobKind) []spec.Blob {
	var out []spec.Blob
	for _, b := range s.blobs {
		if b.Kind == kind && !b.Superseded {
			out = append(out, b.Clone())
		}
	}
	slices.SortFunc(out, func(a, b spec.Blob) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// BlobsFor are the secrets and configs of these IDs that a node needs for its tasks;
// others are not found. A node learns no others'.
func (s *State) BlobsFor(node string, ids []string) ([]spec.Blob, error) {
	n := s.nodes[node]
	if n == nil || n.expelled {
		return nil, &NotFoundError{"node", node}
	}
	may := map[string]bool{}
	for _, t := range n.tasks {
		if t.holds() && !t.Status.State.Ended() {
			for _, r := range blobRefs(*t.Spec) {
				may[r.ID] = true
			}
		}
	}
	var out []spec.Blob
	for _, id := range ids {
		b := s.blobs[id]
		if b == nil || !may[id] {
			return nil, &NotFoundError{"secret or config of a task of this node", id}
		}
		out = append(out, b.Clone())
	}
	return out, nil
}

func blobRefs(t spec.TaskSpec) []spec.BlobRef {
	return append(slices.Clone(t.Secrets), t.Configs...)
}

// resolveBlobs returns a task's spec with the IDs of what it asks for.
func (s *State) resolveBlobs(t spec.TaskSpec) (spec.TaskSpec, error) {
	t = t.Clone()
	for _, l := range []struct {
		kind spec.BlobKind
		refs []spec.BlobRef
	}{{spec.KindSecret, t.Secrets}, {spec.KindConfig, t.Configs}} {
		for i, r := range l.refs {
			b, err := s.blob(l.kind, cmp.Or(r.ID, r.Name))
			if err != nil {
				return t, err
			}
			l.refs[i].ID, l.refs[i].Name = b.ID, b.Name
		}
	}
	return t, nil
}

func (s *State) createBlob(c *CreateBlob) Result {
	b := c.Blob.Clone()
	if err := s.checkID(string(b.Kind), b.ID); err != nil {
		return Result{Err: err}
	}
	if err := b.Validate(); err != nil {
		return Result{Err: failf(ErrInvalid, "%w", err)}
	}
	if s.blobs[b.ID] != nil {
		return Result{Err: failf(ErrExists, "%s %s exists already", b.Kind, b.ID)}
	}
	for _, o := range s.blobs {
		if o.Kind == b.Kind && o.Name == b.Name {
			return Result{Err: failf(ErrExists, "%s %s exists already", b.Kind, b.Name)}
		}
	}
	b.Version = s.index
	s.blobs[b.ID] = &b
	s.event(string(b.Kind), "create", b.ID, b.Name)
	return Result{Blob: &b}
}

// BlobVersion returns the ID of the version of b's name that has b's content, or "".
func (s *State) BlobVersion(b spec.Blob) string {
	for _, o := range s.blobs {
		if o.Kind == b.Kind && o.Name == b.Name && o.Templating == b.Templating && subtle.ConstantTimeCompare(o.Data, b.Data) == 1 {
			return o.ID
		}
	}
	return ""
}

func (s *State) replaceBlob(c *ReplaceBlob) Result {
	b := c.Blob.Clone()
	if err := b.Validate(); err != nil {
		return Result{Err: failf(ErrInvalid, "%w", err)}
	}
	is, err := s.blob(b.Kind, b.Name)
	if err != nil || is.Name != b.Name || is.Superseded {
		return Result{Err: &NotFoundError{string(b.Kind), b.Name}}
	}
	if kept := s.blobs[b.ID]; kept != nil && kept.Kind == b.Kind && kept.Name == b.Name {
		b.Data, b.Templating = kept.Data, kept.Templating
	} else if err := s.checkID(string(b.Kind), b.ID); err != nil {
		return Result{Err: err}
	}
	old := is.Clone()
	old.Superseded = true
	b.Superseded, b.Created, b.Version = false, is.Created, s.index
	s.blobs[old.ID] = &old
	s.blobs[b.ID] = &b
	for _, name := range s.routing.hostsOf(&b) {
		s.hostChanged(name)
	}
	s.event(string(b.Kind), "update", b.ID, b.Name)
	return Result{Blob: &b}
}

// releasesBlobs reports whether a command may end the last use of a superseded version.
func (c Command) releasesBlobs() bool {
	if c.ReportTasks != nil {
		for _, st := range c.ReportTasks.Tasks {
			if st.Released {
				return true
			}
		}
	}
	if c.ChangeHistory != nil {
		return true
	}
	return c.JudgeCanary != nil && c.JudgeCanary.Verdict != "" || c.NoteDeploy != nil ||
		c.ReplaceBlob != nil || c.UpdateService != nil || c.RemoveService != nil || c.StopTask != nil || c.RemoveNode != nil
}

// sweepBlobs forgets the superseded versions that no service uses, that no service or stack can roll back to, and that
// no task may need again.
func (s *State) sweepBlobs() {
	unused := map[string]bool{}
	for id, b := range s.blobs {
		if b.Superseded {
			unused[id] = true
		}
	}
	s.deploys.keepBlobs(unused)
	s.histories.keepBlobs(unused)
	keep := func(t *spec.TaskSpec) {
		for _, refs := range [][]spec.BlobRef{t.Secrets, t.Configs} {
			for _, r := range refs {
				delete(unused, r.ID)
			}
		}
	}
	for _, v := range s.services {
		if len(unused) == 0 {
			return
		}
		if v.removed {
			continue
		}
		if keep(&v.Spec.Task); v.Previous != nil {
			keep(&v.Previous.Task)
		}
		if v.Canary.Active() {
			keep(&v.Canary.Spec.Task)
		}
	}
	for _, t := range s.tasks {
		if len(unused) == 0 {
			return
		}
		if t.holds() || t.Live() || t.Service == "" {
			keep(t.Spec)
		}
	}
	for id := range unused {
		delete(s.blobs, id)
	}
}

func (s *State) updateBlob(c *UpdateBlob) Result {
	b, err := s.blob(c.Kind, c.Ref)
	if err != nil {
		return Result{Err: err}
	}
	out := b.Clone()
	out.Labels, out.Updated, out.Version = maps.Clone(c.Labels), c.Updated, s.index
	s.blobs[b.ID] = &out
	s.event(string(b.Kind), "update", b.ID, b.Name)
	return Result{Blob: &out}
}

func (s *State) removeBlob(c *RemoveBlob) Result {
	b, err := s.blob(c.Kind, c.Ref)
	if err != nil {
		return Result{Err: err}
	}
	if use := s.routing.use(b, s.proxy); use != "" {
		return Result{Err: failf(ErrInUse, "secret %s is in use %s first", b.Name, use)}
	}
	if subject := s.savedWith(b); subject != "" {
		return Result{Err: failf(ErrInUse, "secret %s is in use for the backups of %s: change or end these first", b.Name, subject)}
	}
	goes := func(o *spec.Blob) bool {
		return o == b || o != nil && !b.Superseded && o.Kind == b.Kind && o.Name == b.Name
	}
	uses := func(t spec.TaskSpec) bool {
		return slices.ContainsFunc(blobRefs(t), func(r spec.BlobRef) bool { return goes(s.blobs[r.ID]) })
	}
	var by []string
	for _, v := range s.services {
		if !v.removed && (uses(v.Spec.Task) || v.Canary.Active() && uses(v.Canary.Spec.Task)) {
			by = append(by, v.Spec.Name)
		}
	}
	if len(by) > 0 {
		slices.Sort(by)
		return Result{Err: failf(ErrInUse, "%s %s is in use by %s: remove it with %s first",
			b.Kind, b.Name, list("service", by), advice.DetachBlob.For(b.Kind, b.Name, by[0]))}
	}
	for _, t := range s.tasks {
		if t.Live() && uses(*t.Spec) {
			by = append(by, t.Name)
		}
	}
	if len(by) > 0 {
		slices.Sort(by)
		return Result{Err: failf(ErrInUse, "%s %s is in use by %s", b.Kind, b.Name, list("task", by))}
	}
	maps.DeleteFunc(s.blobs, func(_ string, o *spec.Blob) bool { return goes(o) })
	s.event(string(b.Kind), "remove", b.ID, b.Name)
	out := b.Clone()
	return Result{Blob: &out}
}

func list(noun string, names []string) string {
	if len(names) == 1 {
		return noun + " " + names[0]
	}
	out := noun + "s " + names[0]
	for i, n := range names[1:] {
		switch {
		case i == 4 && len(names) > 6:
			return out + " and others"
		case i == len(names)-2:
			out += " and " + n
		default:
			out += ", " + n
		}
	}
	return out
}
