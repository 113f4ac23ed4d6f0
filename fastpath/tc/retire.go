package tc

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/cilium/ebpf"
)

// retire deals with what an earlier agent has left in a namespace: programs of the fast path whose filters don't
// have the name that is wanted. They no longer pass by rules of services, and conntrack gets their visits.
func (d *Dataplane) retire(netns string, at place, wanted string) error {
	programs := map[ebpf.ProgramID]bool{}
	for _, dev := range at.devices {
		for _, id := range dev.others(wanted) {
			programs[id] = true
		}
	}
	if len(programs) == 0 {
		return nil
	}
	ids, err := mapsOf(slices.Collect(maps.Keys(programs)))
	for _, own := range d.maps {
		if info, err := own.Info(); err == nil {
			id, _ := info.ID()
			delete(ids, id)
		}
	}
	found := map[string][]*ebpf.Map{}
	for id := range ids {
		m, merr := ebpf.NewMapFromID(id)
		if merr != nil {
			continue // its program has just gone
		}
		defer func() { _ = m.Close() }()
		if info, ierr := m.Info(); ierr == nil {
			found[info.Name] = append(found[info.Name], m)
		}
	}
	for _, m := range found["watched"] {
		err = errors.Join(err, m.Put(uint32(0), int64(0)), waitForPrograms())
	}
	for _, m := range found["visits"] {
		t, terr := openVisits(m)
		err = errors.Join(err, terr, t.handOver(netns, at.visited()), t.close())
	}
	for _, m := range found["generations"] {
		err = errors.Join(err, m.Put(generationKey(at.cookie), uint32(1)))
	}
	if err != nil {
		return fmt.Errorf("take over from the programs of an earlier agent: %w", err)
	}
	return nil
}

// mapsOf returns the maps of those programs that still exist.
func mapsOf(programs []ebpf.ProgramID) (map[ebpf.MapID]bool, error) {
	all := map[ebpf.MapID]bool{}
	for _, id := range programs {
		p, err := ebpf.NewProgramFromID(id)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return all, err
		}
		info, err := p.Info()
		if err = errors.Join(err, p.Close()); err != nil {
			return all, err
		}
		ids, _ := info.MapIDs()
		for _, m := range ids {
			all[m] = true
		}
	}
	return all, nil
}
