package tc

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/shoalnet/shoal/fastpath"
)

// generations is the size of the map of this name in bpf/rules.h.
const generations = 256

func generationKey(cookie uint64) uint32 { return uint32(cookie % generations) }

var _ fastpath.RuleFollower = (*Dataplane)(nil)

// ChangeRules implements fastpath.RuleFollower. It calls change also if something else fails.
func (d *Dataplane) ChangeRules(netns string, change func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, err := d.reread(netns, time.Now())
	if errors.Is(err, fs.ErrNotExist) {
		return change()
	}
	ours := d.visits.networks[netns]
	if err == nil {
		ours = r.place.visited()
		err = d.retire(netns, r.place, d.filters[netns])
	}
	// No visit begins in an odd generation, so the rules get all that are open.
	err = errors.Join(err, d.nextGeneration(ours.cookie), d.visits.table.handOver(netns, ours))
	failed := change()
	if err = errors.Join(err, d.nextGeneration(ours.cookie)); err != nil {
		err = fmt.Errorf("tell the fast path of new rules: %w", err)
	}
	return errors.Join(failed, err)
}

func (d *Dataplane) nextGeneration(cookie uint64) error {
	m, key := d.maps["generations"], generationKey(cookie)
	if m == nil { // no program was loaded
		return nil
	}
	d.generations[key]++
	return m.Put(key, d.generations[key])
}
