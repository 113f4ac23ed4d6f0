// Package differential compares two servers of Docker's API. It generates sequences of calls, sends each call to
// both servers, and compares the statuses, the fields of the answers, the state afterwards, and the events.
package differential

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Pair is the two servers. Both have the image [Image], and nothing else that a sequence could name.
type Pair struct{ Reference, Tested *Server }

// Difference is a value that the two servers gave differently.
type Difference struct {
	Step              int // index of the call; the events come after the last one
	Key               string
	Reference, Tested string
}

func (d Difference) String() string {
	return fmt.Sprintf("call %d: %s: Docker has %q, Shoal has %q", d.Step+1, d.Key, d.Reference, d.Tested)
}

// Cluster is the nodes of two clusters, each node with the same role in both.
type Cluster []Pair

// Run sends a sequence to both clusters, and empties them afterwards. After each call it compares all nodes. It ends at
// the first call that has differences beyond the [Accepted] ones, and returns those.
func (c Cluster) Run(ctx context.Context, calls []Call) (found []Difference, err error) {
	nodes := make([][2]*run, len(c))
	for i, p := range c {
		nodes[i] = [2]*run{newRun(ctx, p.Reference), newRun(ctx, p.Tested)}
		nodes[i][0].reference = true
		defer func() { err = errors.Join(err, both(nodes[i], (*run).clear)) }()
	}
	for i := 0; i <= len(calls) && len(found) == 0; i++ {
		first := 0
		if i < len(calls) {
			first = calls[i].Node
		}
		for k := range nodes {
			node, step := (first+k)%len(nodes), (*run).noteState
			if i == len(calls) {
				step = (*run).events
			} else if k == 0 {
				step = func(r *run) { r.do(calls[i]) }
			}
			if err := both(nodes[node], step); err != nil {
				return nil, fmt.Errorf("call %d: %w", i+1, err)
			}
			for _, d := range compare(i, nodes[node][0].seen, nodes[node][1].seen, Accepted) {
				d.Key = onNode(node) + d.Key
				found = append(found, d)
			}
		}
	}
	return found, nil
}

// onNode returns what goes before the calls and values of a node other than the first.
func onNode(node int) string {
	if node == 0 {
		return ""
	}
	return "@" + strconv.Itoa(node) + " "
}

// both takes a step on both sides at the same time.
func both(sides [2]*run, step func(*run)) error {
	var wg sync.WaitGroup
	for _, r := range sides {
		r.seen, r.err = facts{}, nil
		wg.Go(func() { step(r) })
	}
	wg.Wait()
	return errors.Join(sides[0].err, sides[1].err)
}

func compare(step int, reference, tested facts, accepted []Known) (out []Difference) {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(reference)), maps.Keys(tested))
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		d := Difference{Step: step, Key: key, Reference: reference[key], Tested: tested[key]}
		if d.Reference != d.Tested && !slices.ContainsFunc(accepted, d.is) {
			out = append(out, d)
		}
	}
	return out
}

// Shrink returns a part of a failing sequence from which no call and no option can be left out. It stops early when
// ctx ends.
func Shrink(ctx context.Context, calls []Call, fails func([]Call) bool) []Call {
	for size := max(len(calls)/2, 1); size > 0; size /= 2 {
		for end := len(calls); end > 0 && ctx.Err() == nil; end -= size {
			if fewer := slices.Concat(calls[:max(end-size, 0)], calls[end:]); fails(fewer) {
				calls = fewer
			}
		}
	}
	for i := range calls {
		for j := len(calls[i].Options) - 1; j >= 0 && ctx.Err() == nil; j-- {
			plainer := slices.Clone(calls)
			plainer[i].Options = slices.Delete(slices.Clone(calls[i].Options), j, j+1)
			if fails(plainer) {
				calls = plainer
			}
		}
	}
	return calls
}

// Text returns a sequence with a call on each line, as [Parse] reads it.
func Text(calls []Call) string {
	var b strings.Builder
	for _, c := range calls {
		fmt.Fprintln(&b, onNode(c.Node)+strings.Join(slices.Concat([]string{c.Verb}, c.Objects, c.Options), " "))
	}
	return b.String()
}

// Parse reads a sequence. Lines or semicolons separate its calls. "@1" before a call names the second node.
func Parse(text string) (calls []Call, _ error) {
	for line := range strings.Lines(strings.ReplaceAll(text, ";", "\n")) {
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		node := 0
		if _, err := fmt.Sscanf(words[0], "@%d", &node); err == nil && len(words) > 1 {
			words = words[1:]
		}
		v, known := verbNamed(words[0])
		n := 1 + len(v.objects)
		if !known || len(words) < n {
			return nil, fmt.Errorf("call %q: want a verb and its objects", line)
		}
		for _, o := range words[n:] {
			if _, ok := v.options[o]; !ok {
				return nil, fmt.Errorf("call %q: %s has no option %s", line, v.name, o)
			}
		}
		calls = append(calls, Call{Node: node, Verb: v.name, Objects: words[1:n], Options: words[n:]})
	}
	return calls, nil
}
