package incidents

import (
	"cmp"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/model/notice"
)

// round decides what one survey changes.
type round struct {
	now     time.Time
	present map[string]Problem // by key
	order   []string           // the keys of present, the worst first
	told    map[string]notice.Incident
	seen    map[string]*sighting
}

func (r *round) isOpen(key string) bool {
	i, ok := r.told[key]
	return ok && i.Ended == 0
}

// end closes the incidents whose problems have stayed away. It returns those that get a message.
func (r *round) end() (ended []notice.Incident) {
	for key, i := range r.told {
		if i.Ended != 0 {
			if r.now.Sub(time.UnixMilli(i.Ended)).Abs() > memory {
				delete(r.told, key)
			}
			continue
		}
		s := r.seen[key]
		i.Pause = max(i.Pause, s.pause)
		if r.now.Sub(s.last) >= min(max(calm, pauseFactor*i.Pause), maxCalm) {
			i.Ended = s.last.UnixMilli()
			if i.Title != "" {
				ended = append(ended, i)
			}
		}
		r.told[key] = i
	}
	for key, i := range r.told {
		if i.Cause != "" && r.seen[key] != nil && !r.stillCovers(i) {
			delete(r.told, key)
			r.seen[key].lasted = 0 // it has its usual time to recover
		}
	}
	slices.SortFunc(ended, func(a, b notice.Incident) int {
		return cmp.Or(cmp.Compare(a.Began, b.Began), cmp.Compare(a.Key, b.Key))
	})
	return ended
}

// stillCovers reports whether the message of an effect's cause still stands for the effect.
func (r *round) stillCovers(effect notice.Incident) bool {
	p, present := r.present[effect.Key]
	guessed := present && r.present[effect.Cause].Root && !slices.Contains(p.Causes, effect.Cause)
	outlasts := guessed && r.now.Sub(time.UnixMilli(effect.Began)) > guessTime
	return effect.Ended == 0 && r.isOpen(effect.Cause) && !outlasts
}

// roots returns the keys of the roots that are there, or whose end hasn't been told. The oldest is first.
func (r *round) roots() (keys []string) {
	for key := range r.seen {
		if r.present[key].Root || r.isOpen(key) && r.told[key].Root {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b string) int { return cmp.Or(r.seen[a].first.Compare(r.seen[b].first), cmp.Compare(a, b)) })
	return keys
}

// causeOf returns the key of the root that explains a problem, or "".
func (r *round) causeOf(p Problem, roots []string) string {
	if i := slices.IndexFunc(p.Causes, func(key string) bool { return r.present[key].Root }); i >= 0 {
		return p.Causes[i]
	}
	began := r.seen[p.Key].first
	if p.Root || p.Apart || r.now.Sub(began) > guessTime {
		return ""
	}
	for _, key := range roots {
		root := r.seen[key].first
		around := began.After(root.Add(-before)) && began.Before(root.Add(after))
		if around && !p.Changed.After(root) {
			return key
		}
	}
	return ""
}

// begin opens the incidents of the problems that have lasted. It returns those that get a message, and their effects.
func (r *round) begin() (begun, effects []Problem) {
	lasted := func(p Problem, share float64) bool { return p.Hold == 0 || r.seen[p.Key].lasted >= share }
	causes, due, roots := map[string]string{}, map[string]bool{}, r.roots()
	fresh := slices.DeleteFunc(slices.Clone(r.order), r.isOpen)
	fresh = fresh[:min(len(fresh), max(maxIncidents-len(r.told), 0))]
	for _, key := range fresh {
		causes[key] = r.causeOf(r.present[key], roots)
		// A root that waits long, like a drained node, is due with its first effect.
		if head := cmp.Or(causes[key], key); lasted(r.present[key], 1) && !r.isOpen(head) {
			due[head] = true
		}
	}
	for _, key := range fresh {
		p := r.present[key]
		nearlyDue := len(due) > 0 && lasted(p, 0.5) // it would get a message of its own in a moment
		if causes[key] == "" && (due[key] || nearlyDue) {
			r.open(p, "")
			begun = append(begun, p)
		}
	}
	for _, key := range fresh {
		if r.isOpen(causes[key]) {
			r.open(r.present[key], causes[key])
			effects = append(effects, r.present[key])
		}
	}
	return begun, effects
}

// open notes that a problem was told, by its own message or by that of its cause.
func (r *round) open(p Problem, cause string) {
	began := r.seen[p.Key].first
	i := notice.Incident{Key: p.Key, Witness: p.Witness, Cause: cause, Root: p.Root, Began: began.UnixMilli()}
	if cause == "" && !p.Worse {
		i.Title = line(p.Title, maxTitle)
	}
	if earlier, returns := r.told[p.Key]; returns {
		i.Pause = max(earlier.Pause, began.Sub(time.UnixMilli(earlier.Ended)))
	}
	r.told[p.Key] = i
}
