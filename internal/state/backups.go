package state

import (
	"cmp"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// Backups is what the managers keep of backups. A volume's settings are in its service's spec.
type Backups struct {
	Managers spec.Backup         `json:"managers,omitzero" level:"30"`
	Records  []spec.BackupRecord `json:"records,omitempty" level:"30"` // by volume
}

// ChangeBackups does one of the following.
type ChangeBackups struct {
	Managers *spec.Backup `json:"managers,omitempty" level:"30"`
	// Note sets all of a record but Asked.
	Note *spec.BackupRecord `json:"note,omitempty" level:"30"`
	// Ask and Forget each have the name of a record's volume.
	Ask    *string `json:"ask,omitempty" level:"30"`
	Forget *string `json:"forget,omitempty" level:"30"`
}

// Backups returns a value that the caller must not change.
func (s *State) Backups() Backups { return s.backups }

func (b Backups) index(volume string) (int, bool) {
	return slices.BinarySearchFunc(b.Records, volume, func(r spec.BackupRecord, name string) int { return cmp.Compare(r.Volume, name) })
}

// Record returns that of a volume, or an empty one.
func (b Backups) Record(volume string) spec.BackupRecord {
	if i, found := b.index(volume); found {
		return b.Records[i]
	}
	return spec.BackupRecord{Volume: volume}
}

func (b *Backups) put(r spec.BackupRecord) {
	b.forget(r.Volume)
	i, _ := b.index(r.Volume)
	b.Records = slices.Insert(b.Records, i, r)
}

func (b *Backups) forget(volume string) {
	b.Records = slices.DeleteFunc(slices.Clone(b.Records), func(r spec.BackupRecord) bool { return r.Volume == volume })
}

func (b *Backups) change(c *ChangeBackups) error {
	switch {
	case c.Managers != nil:
		if err := c.Managers.Validate(); err != nil {
			return failf(ErrInvalid, "%w", err)
		}
		b.Managers = *c.Managers
	case c.Note != nil:
		r := *c.Note
		r.Asked = b.Record(r.Volume).Asked
		b.put(r)
	case c.Ask != nil:
		r := b.Record(*c.Ask)
		r.Asked++
		b.put(r)
	case c.Forget != nil:
		b.forget(*c.Forget)
	}
	return nil
}

// savedWith returns what needs a secret for its backups, or "".
func (s *State) savedWith(b *spec.Blob) string {
	if b.Kind != spec.KindSecret || b.Superseded {
		return ""
	}
	if s.backups.Managers.Secret == b.Name {
		return spec.BackupSubject("")
	}
	for _, one := range s.VolumeSettings() {
		if one.Backup.Secret == b.Name {
			return spec.BackupSubject(one.Name)
		}
	}
	return ""
}

// NodesFor returns the nodes that answer, and on which a service's volumes may come to be.
func (s *State) NodesFor(sp spec.ServiceSpec) (out []spec.Node) {
	rules := s.taskRules(sp.Constraints, nil, "", 0)
	for _, n := range s.order {
		if isReady(n) && n.Level >= levels.V1_2 && allow(rules, n.Node) {
			out = append(out, n.Node)
		}
	}
	return out
}

// Moving reports whether a volume is being moved.
func (s *State) Moving(volume string) bool { return s.volumes.activeMove(volume) != nil }
