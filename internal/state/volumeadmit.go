package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// This file refuses the specs under which a service's replicas would wait for their data for ever, would leave it behind,
// or would write to it beside each other unasked.

// ownCopies is the way out for replicas that don't need the same files.
const ownCopies = "set --on-missing-volume empty (deploy.x-shoal.on-missing-volume: empty)"

// admit checks a service's next spec. was is nil for a new service. earlier is as of CreateService.
func (vs *volumes) admit(was, next *service, earlier []string) error {
	if next.storage == nil {
		return nil
	}
	err := cmp.Or(admitScale(was, next), vs.admitTwin(was, next, earlier))
	if next.waitsForData() {
		err = cmp.Or(err, vs.admitOtherVolumes(was, next), vs.admitPlaces(was, next))
	}
	if err != nil {
		return failf(ErrInvalid, "service %s: %w", next.Spec.Name, err)
	}
	return nil
}

// admitOtherVolumes checks that no path with a replica's data gets a volume that doesn't exist yet.
func (vs *volumes) admitOtherVolumes(was, next *service) error {
	if was == nil || next.Spec.Job() {
		return nil
	}
	for _, m := range next.Spec.Task.Mounts {
		u, ok := next.DataUse(m, 1)
		plain := m.Type == spec.MountVolume && m.StorageKind() == "" && len(m.DriverOpts) == 0
		if !ok || !plain {
			continue
		}
		had := was.volumeAt(m.Path())
		if c := vs.dataBy(was, had); c != nil && had != u.Name && vs.byName[u.Name] == nil {
			return fmt.Errorf("what it has written to %s is in volume %s, and no node has volume %s, so it would start empty: change "+
				"the name back; or copy the data with 'shoal volume export' and 'shoal volume import'; or create an empty volume with %s",
				m.Path(), had, u.Name, advice.CreateSuccessor.For(vs.copyNode(c), u.Name))
		}
	}
	return nil
}

// volumeAt returns the name of the volume that the first replica writes to at a path, or "".
func (v *service) volumeAt(path string) string {
	for _, k := range v.inheritance(1) {
		if k.Path == path {
			return k.Volume
		}
	}
	for _, m := range v.Spec.Task.Mounts {
		if u, _ := v.DataUse(m, 1); m.At(path) && m.Type == spec.MountVolume && u.Writes {
			return u.Name
		}
	}
	return ""
}

// dataBy returns the copy of a volume in which a service's first replica has files, or nil.
func (vs *volumes) dataBy(v *service, volume string) *volumeCopy {
	vol := vs.byName[volume]
	if vol == nil {
		return nil
	}
	if c := vol.copies[vol.home(v.Spec.Name, 1, true)]; c != nil && c.hasData() && !c.Lost {
		return c
	}
	return nil
}

// admitPlaces checks that the replicas can run where their data is.
func (vs *volumes) admitPlaces(was, next *service) error {
	if next.Spec.Replicas == 0 {
		return nil
	}
	err := vs.admitNewUses(was, next)
	for _, u := range next.sharedWrites() {
		if vs.isLocal(next, u.Name) {
			err = cmp.Or(err, admitOneNode(next, u.Name), vs.admitSharing(was, next, u.Name))
		}
	}
	return err
}

// isLocal reports whether a volume or directory is known to be another one on each node.
func (vs *volumes) isLocal(v *service, name string) bool {
	if spec.IsDirectory(name) {
		return v.kindOf(1, name) == spec.StorageLocal || vs.byName[name] != nil
	}
	return len(vs.byName[name].mounted(nil)) == 0
}

// admitOneNode checks that one node can run all replicas. A job's runs can take turns.
func admitOneNode(v *service, name string) error {
	if v.Spec.Job() {
		return nil
	}
	why := ""
	if most := v.Spec.MaxPerNode; most > 0 && most < v.Spec.Replicas {
		why = fmt.Sprintf("a node may have only %d of them", most)
	} else if slices.ContainsFunc(v.Spec.Ports, func(p spec.Port) bool { return p.Mode == spec.PortHost && p.Published != 0 }) {
		why = "each of them takes a port of its node"
	} else {
		return nil
	}
	return fmt.Errorf("its %d replicas write to %s, whose files are on one node, but %s: use shared storage, or a volume for "+
		"each replica; if each node may have its own files, %s", v.Spec.Replicas, spec.DataName(name), why, ownCopies)
}

// admitSharing checks a change after which all replicas write to one copy.
func (vs *volumes) admitSharing(was, next *service, name string) error {
	vol := vs.byName[name]
	if was == nil || vol == nil || slices.ContainsFunc(was.sharedWrites(), func(u spec.VolumeUse) bool { return u.Name == name }) {
		return nil
	}
	nodes := map[string]bool{}
	for _, t := range was.tasks {
		if t.Live() && t.mounts(name) && vs.writes(t, name) {
			nodes[vs.env.nodeName(t.Node)] = true
		}
	}
	if len(nodes) > 1 {
		return fmt.Errorf("its replicas write to separate copies of %s on %s, and would all go to one of them: to keep these, %s; "+
			"else scale it to 1 first", spec.DataName(name), spec.FormatNames(slices.Sorted(maps.Keys(nodes))), ownCopies)
	}
	if was.storage.Several || next.allowsWriters() || len(vol.homes[was.Spec.Name]) == 0 {
		return nil
	}
	return fmt.Errorf("one replica has written to %s, and %d would write to the same files, which destroys a database: %s; "+
		"if each node may have its own files, %s", spec.DataName(name), next.Spec.Replicas, sharedFiles, ownCopies)
}

// admitNewUses checks that the replicas can run on a node with the data that they get. A service that has had the data
// before may change its placement: it then waits for a move of the volume.
func (vs *volumes) admitNewUses(was, next *service) error {
	for _, d := range vs.boundTo(next, 1) {
		hosts := func(c *volumeCopy) bool { return vs.env.hostsAll(next, c.Node) }
		if was.use(1, d.volume).Name != "" || slices.ContainsFunc(d.copies, hosts) {
			continue
		}
		at, way := vs.copyNode(d.copies[0]), ", or move the data with "+moveAdvice(d.volume)
		if spec.IsDirectory(d.volume) || d.copies[0].Mounted {
			way = ""
		}
		return fmt.Errorf("%s is on %s, and the service's placement or ports don't let all its replicas run there: allow that node%s; "+
			"if it may have an empty copy on another node, %s", spec.DataName(d.volume), at, way, ownCopies)
	}
	return nil
}

// admitUpdate is admit for the spec that v is about to get.
func (vs *volumes) admitUpdate(was, v *service, sp spec.ServiceSpec, earlier ...string) error {
	next := *v
	next.Spec, next.Ports = sp, sp.Ports
	return vs.admit(was, &next, earlier)
}
