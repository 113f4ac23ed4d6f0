package tc

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/shoalnet/shoal/internal/plane/fastpath"
)

// generations is the size of the map of this name in bpf/rules.h.
const generations = 256

var _ fastpath.RuleFollower = (*Dataplane)(nil)

// ChangeRules implements fastpath.RuleFollower. It calls change also if something else fails.
func (d *Dataplane) ChangeRules(netns string, change func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.removeUnruly(netns)
	if errors.Is(err, fs.ErrNotExist) {
		return change()
	}
	// No visit begins in an odd generation, so the rules get all that are open.
	err = errors.Join(err, d.nextGeneration(n.cookie), d.visits.table.handOver(netns, n))
	failed := change()
	if err = errors.Join(err, d.nextGeneration(n.cookie)); err != nil {
		err = fmt.Errorf("tell the fast path of new rules: %w", err)
	}
	return errors.Join(failed, err)
}

// removeUnruly removes a network's programs if they don't follow this Dataplane's generations: they are an earlier
// agent's, or from before the network had rules. Loading the right ones takes longer than rules may wait.
func (d *Dataplane) removeUnruly(netns string) (visited, error) {
	r, err := d.reread(netns, time.Now())
	if err != nil {
		return d.visits.networks[netns], err
	}
	if len(r.place.others(d.ruled[netns])) > 0 {
		err = d.apply(fastpath.Network{Netns: netns})
		delete(d.read, netns)
	}
	return r.place.visited(), err
}

func (d *Dataplane) nextGeneration(cookie uint64) error {
	m, key := d.maps["generations"], uint32(cookie%generations)
	if m == nil { // no program was loaded
		return nil
	}
	d.generations[key]++
	return m.Put(key, d.generations[key])
}
