package history

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Failure describes a key whose commands aren't known to be linearizable.
type Failure struct {
	Key string
	// Undecided is set if the time ran out. Otherwise no order of the commands explains their answers.
	Undecided bool

	ops  []Op // by start
	info porcupine.LinearizationInfo
}

// Check returns the keys whose commands aren't linearizable, or couldn't be checked within the limit
// that each key has. All objects are missing at first.
func Check(ops []Op, limit time.Duration) []Failure {
	byKey := map[string][]Op{}
	for _, o := range ops {
		if informative(o) {
			byKey[o.Key] = append(byKey[o.Key], o)
		}
	}
	var failures []Failure
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		ops := byKey[key]
		slices.SortStableFunc(ops, func(a, b Op) int { return cmp.Compare(a.Start, b.Start) })
		result, info := porcupine.CheckOperationsVerbose(model, operations(ops), max(limit, 1)) // 0 means no limit
		if result != porcupine.Ok {
			failures = append(failures, Failure{Key: key, Undecided: result == porcupine.Unknown, ops: ops, info: info})
		}
	}
	return failures
}

// WritePicture writes a web page that shows the key's commands on a time line, with the orders that were tried.
func (f Failure) WritePicture(w io.Writer) error { return porcupine.Visualize(model, f.info, w) }

// shown is how many commands String prints before the first one that has no explanation.
const shown = 12

// String returns what is wrong, with the commands that lead to it.
func (f Failure) String() string {
	if f.Undecided {
		return fmt.Sprintf("%s: the time ran out before its %d commands were checked", f.Key, len(f.ops))
	}
	wrong := f.ops[f.unexplained()]
	// Repeated reads say little, and would hide the changes.
	var changes, reads []Op
	for _, o := range f.ops {
		switch {
		case o == wrong || o.Start > wrong.End:
		case o.Verb == Read || o.Outcome == Missing || o.Outcome == Exists:
			reads = append(reads, o)
		default:
			changes = append(changes, o)
		}
	}
	lines := slices.Concat(tail(changes, shown*2/3), tail(reads, shown/3), []Op{wrong})
	slices.SortStableFunc(lines, func(a, b Op) int { return cmp.Compare(a.Start, b.Start) })
	var b strings.Builder
	fmt.Fprintf(&b, "%s: no order of its %d commands explains the marked answer:", f.Key, len(f.ops))
	for _, o := range lines {
		mark := " "
		if o == wrong {
			mark = ">"
		}
		fmt.Fprintf(&b, "\n%s %7.3f to %7.3f s  client %d at %s  %s",
			mark, o.Start.Seconds(), o.End.Seconds(), o.Client, o.Node, o)
	}
	return b.String()
}

func tail(ops []Op, n int) []Op { return ops[max(0, len(ops)-n):] }

// unexplained returns the index of the first answer that the longest possible order doesn't include.
func (f Failure) unexplained() int {
	var longest []porcupine.Operation
	for _, order := range f.info.PartialLinearizationsOperations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	ordered := map[any]bool{}
	for _, p := range longest {
		ordered[p.Metadata] = true
	}
	first := -1
	for i, o := range f.ops {
		if !ordered[i] && o.Outcome != Unknown && (first < 0 || o.End < f.ops[first].End) {
			first = i
		}
	}
	return max(first, 0)
}
