package tc

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/cilium/ebpf"
)

// retire hands over the visits that some programs have in a network, also those of an earlier agent. No more
// begin before the next lease.
func retire(netns string, n visited, programs []ebpf.ProgramID) error {
	ids, err := mapsOf(programs)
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
		err = errors.Join(err, endLease(m))
	}
	for _, m := range found["visits"] {
		t, terr := openVisits(m)
		err = errors.Join(err, terr, t.handOver(netns, n), t.close())
	}
	if err != nil {
		return fmt.Errorf("take new connections over from the earlier programs: %w", err)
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
