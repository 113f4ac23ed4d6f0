package spec

import (
	"fmt"
	"slices"
	"strings"
)

// Values of [ServiceSpec.OnMissingVolume].
const (
	MissingVolumeWait  = "wait"  // the replica waits for the node that has its data
	MissingVolumeEmpty = "empty" // the replica starts on another node, without its data
)

// ParseOnMissingVolume returns the value of --on-missing-volume as it is stored.
func ParseOnMissingVolume(s string) (string, error) {
	if v := strings.ToLower(strings.TrimSpace(s)); v == MissingVolumeWait || v == MissingVolumeEmpty {
		return v, nil
	}
	return "", fmt.Errorf("on-missing-volume %q: use %s or %s", s, MissingVolumeWait, MissingVolumeEmpty)
}

func (s ServiceSpec) validateOnMissingVolume() error {
	switch s.OnMissingVolume {
	case "", MissingVolumeWait, MissingVolumeEmpty:
		return nil
	}
	return fmt.Errorf("on-missing-volume %q: use %s or %s", s.OnMissingVolume, MissingVolumeWait, MissingVolumeEmpty)
}

// Beginnings of the message of a replica that has no node because of a volume.
const (
	WaitsForData = "waits for its data"
	WaitsForMove = "waits for the move of volume"
)

// BeforeChoices stands between the cause and the user's choices in the message of a replica that has no node.
const BeforeChoices = "; you can "

// VolumeUse is a named volume that a task mounts, and whose files are on the task's node.
type VolumeUse struct {
	Name   string
	Writes bool
	Own    bool // no other replica of the service mounts it
}

// local reports whether a mount is a named volume without the options of another file system.
func (m Mount) local() bool {
	return m.Type == MountVolume && m.Source != "" && len(m.DriverOpts) == 0 && (m.Driver == "" || m.Driver == "local")
}

// VolumeUses returns the volumes of a task that is no service's.
func (c Container) VolumeUses() (out []VolumeUse) {
	for _, m := range c.Mounts {
		if m.local() {
			out = AddUse(out, VolumeUse{Name: m.Source, Writes: !m.ReadOnly})
		}
	}
	return out
}

// VolumeUses returns the volumes of the replica in a slot. It leaves out volumes whose name changes with the
// task or its node: no later replica on another node would look for these.
func (s Service) VolumeUses(slot int) (out []VolumeUse) {
	for _, m := range s.Spec.Task.Mounts {
		if !m.local() {
			continue
		}
		if name, own, ok := s.source(m, slot); ok {
			out = AddUse(out, VolumeUse{Name: name, Writes: !m.ReadOnly, Own: own})
		}
	}
	return out
}

// OwnsFiles reports whether each replica writes to a directory or volume of its node that no other replica mounts.
func (s Service) OwnsFiles() bool {
	return slices.ContainsFunc(s.Spec.Task.Mounts, func(m Mount) bool {
		if !(Container{Mounts: []Mount{m}}).WritesNode() {
			return false
		}
		_, own, ok := s.source(m, 1)
		return own || !ok && s.Spec.Replicas <= 1
	})
}

// source returns a mount's source in a slot, and whether only that slot has it. It returns false if the source
// depends on the task or its node.
func (s Service) source(m Mount, slot int) (name string, own, ok bool) {
	single := s.Spec.Replicas <= 1 && !s.Spec.Global()
	if !strings.Contains(m.Source, "{{") {
		return m.Source, single, true
	}
	expand := func(slot int, id string) string {
		c := NewTemplateContext(s, Node{ID: id, Name: id}, Task{ID: id, Name: id, Slot: slot})
		c.Node.Platform.Architecture, c.Node.Platform.OS = id, id // all managers must get the same result
		text, err := (&meter{}).expand(m.Source, c)
		if err != nil {
			return id
		}
		return text
	}
	name = expand(slot, "a")
	if name != expand(slot, "b") {
		return "", false, false
	}
	return name, single || !s.Spec.Global() && name != expand(slot+1, "a"), true
}

// AddUse adds a use to a list that has each name once.
func AddUse(uses []VolumeUse, u VolumeUse) []VolumeUse {
	if i := slices.IndexFunc(uses, func(o VolumeUse) bool { return o.Name == u.Name }); i >= 0 {
		uses[i].Writes = uses[i].Writes || u.Writes
		return uses
	}
	return append(uses, u)
}

// Phases of a [VolumeMove], in their order.
const (
	MoveCopying   = "copying"   // the target copies while the replicas run
	MoveStopping  = "stopping"  // the replicas stop
	MoveFinishing = "finishing" // the target copies the last changes, and verifies them
	MoveStarting  = "starting"  // the target's copy is the valid one, and the replicas start there
	MoveRemoving  = "removing"  // the source removes its copy
	MoveDone      = "done"
	MoveFailed    = "failed" // the source's copy is the valid one
)

// VolumeMove takes volumes, and the replicas that write to them, to another node.
type VolumeMove struct {
	ID      string   `json:"id,omitempty" level:"8"`
	Volumes []string `json:"volumes,omitempty" level:"8"`
	From    string   `json:"from,omitempty" level:"8"` // node ID
	To      string   `json:"to,omitempty" level:"8"`   // node ID
	Phase   string   `json:"phase,omitempty" level:"8"`
	// Drain is set if the managers began the move because From is drained.
	Drain bool `json:"drain,omitempty" level:"8"`
	// Standby is the ID of the standby on To that has the volumes, or some of them.
	Standby string `json:"standby,omitempty" level:"30"`
	// Failover is set if that copy takes over even if From doesn't answer. From then keeps its copy.
	Failover bool `json:"failover,omitempty" level:"30"`
	// Lossless is set for a failover whose source has sent its last changes.
	Lossless bool `json:"lossless,omitempty" level:"30"`
	// Opened is set once a replica has started on the target's copy.
	Opened bool `json:"opened,omitempty" level:"8"`
	// Leftover is the ID of the node that still has to remove the copy that isn't valid.
	Leftover string `json:"leftover,omitempty" level:"8"`
	// Message says why the move failed, or why a move that is done has kept the source's copy.
	Message string `json:"message,omitempty" level:"8"`
	Changed int64  `json:"changed,omitempty" level:"8"` // when the phase began; Unix milliseconds, the leader's clock
	Version uint64 `json:"version,omitempty" level:"8"` // Raft index at which the phase began
}

// Active reports whether the replicas don't run at their final place yet.
func (m VolumeMove) Active() bool {
	return m.Phase == MoveCopying || m.Phase == MoveStopping || m.Phase == MoveFinishing || m.Phase == MoveStarting
}

// Kinds of the managers' warnings about volumes.
const (
	VolumeWaits     = "waits"      // a replica waits for its data
	VolumeDiverged  = "diverged"   // a replica runs without data that it wrote earlier
	VolumeUnused    = "unused"     // there is a second copy with other data
	VolumeFailsOver = "fails-over" // only below feature level 30: a service would start without its data
	VolumeStays     = "stays"      // a replica can't leave its node
	VolumeHeldUp    = "move"       // a move can't end
	VolumeLost      = "lost"       // the node no longer has the data
	VolumeReader    = "reader"     // a replica reads another copy than the one that is written
	VolumeMajority  = "majority"   // one node has most members of a service
	VolumeStandby   = "standby"    // its standby is missing, too old, or can't take over
	VolumeBackup    = "backup"     // its last backup has failed
)

// What a drain does to a replica that writes to a volume of the node.
const (
	DrainMoves  = "moves"  // the volume moves with it
	DrainStays  = "stays"  // it keeps running there
	DrainStops  = "stops"  // it waits until the node is active, or up, again
	DrainLeaves = "leaves" // it starts on another node without the data
)
