package paths

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/plane/throttle"
	"github.com/shoalnet/shoal/spec"
)

// overloads passes the outcomes of probes to the loop that limits tasks, and has that loop's verdicts.
type overloads struct {
	news chan struct{} // size 1

	mu       sync.Mutex
	outcomes map[int]int // see throttle.Controller.Step
	limited  bool        // some path has a limit
	numbers  []int       // of the nodes whose paths are overloaded
	fault    error       // why the limits aren't in the kernel
}

// note takes the outcome of a probe: how many in a row are overdue now.
func (o *overloads) note(number, overdue int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.outcomes[number] = overdue
	if overdue > 0 || o.limited {
		wake.Up(o.news)
	}
}

func (o *overloads) take() map[int]int {
	o.mu.Lock()
	defer o.mu.Unlock()
	outcomes := o.outcomes
	o.outcomes = map[int]int{}
	return outcomes
}

// has reports whether the path to a node is overloaded. Its lost probes then say nothing of a firewall.
func (o *overloads) has(number int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Contains(o.numbers, number)
}

// limitTasks keeps the tasks from overloading paths, until ctx ends. It leaves no limit behind.
func (w *Watcher) limitTasks(ctx context.Context) {
	var control throttle.Controller
	set := func(rates map[int]uint64) error { return w.cfg.Throttle.Set(w.cfg.Self().Cluster.DataPathPort, rates) }
	var rates map[int]uint64
	fault := set(nil)
	defer func() { _ = set(nil) }() // else the next agent removes them
	for {
		var again <-chan time.Time
		if len(rates) > 0 {
			again = time.After(pathBeat)
		}
		select {
		case <-ctx.Done():
			return
		case <-w.overloads.news:
		case <-again:
		}
		reading, err := w.cfg.Throttle.Read()
		if err != nil {
			w.cfg.Log.Debug("can't read the tunnels' counters", "error", err)
			continue
		}
		control.Step(reading, w.overloads.take())
		wanted := control.Rates()
		if len(wanted) > 0 || !maps.Equal(rates, wanted) || fault != nil {
			rates, fault = wanted, set(wanted)
		}
		w.noteOverloads(control.Overloaded(), len(rates) > 0, fault)
	}
}

func (w *Watcher) noteOverloads(numbers []int, limited bool, fault error) {
	o := &w.overloads
	o.mu.Lock()
	changed, failed := !slices.Equal(o.numbers, numbers), fault != nil && o.fault == nil
	o.numbers, o.limited, o.fault = numbers, limited, fault
	o.mu.Unlock()
	if failed {
		w.cfg.Log.Warn("can't limit the tasks' traffic on a path that loses probes", "error", fault)
	}
	if !changed {
		return
	}
	if names := w.overloaded(); len(names) > 0 {
		w.cfg.Log.Warn("paths are overloaded; limiting the tasks' traffic", "nodes", spec.Few(names))
	} else {
		w.cfg.Log.Info("no path is overloaded")
	}
	w.cfg.Changed()
}

// overloaded returns the sorted names of the nodes whose paths are overloaded.
func (w *Watcher) overloaded() (names []string) {
	if v := w.cfg.View(); v != nil {
		for _, p := range v.Peers {
			if w.overloads.has(p.Number) {
				names = append(names, p.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}

// blocked is paths.dark without the paths that are overloaded. The bottleneck may be this node's own, so during an
// overload its other paths get time to recover, too.
func (w *Watcher) blocked() (dark []darkPath, probed int) {
	dark, probed = w.paths.dark()
	overloaded := len(w.overloaded()) > 0
	return slices.DeleteFunc(dark, func(d darkPath) bool {
		return w.overloads.has(d.number) || overloaded && time.Since(d.since) < tunnelPatience
	}), probed
}

// overloadFinding is the warning about the overloaded paths to some nodes.
func overloadFinding(names ...string) doctor.Finding {
	subject := "the path to %s is"
	if len(names) > 1 {
		subject = "the paths to %s are"
	}
	return doctor.Warn(fmt.Sprintf(subject+" overloaded: this node's tasks send more than it carries, so they lose packets", spec.Few(names)),
		"find the task with 'shoal stats', and let it send less; or give both nodes and their relay more CPU time or a faster line").
		Because(cause.Overloaded, cause.Nodes, cause.List(names...))
}
