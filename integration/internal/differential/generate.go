package differential

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// Call is a step of a sequence. It names its objects, which needn't exist: so every part of a sequence is one, too.
type Call struct {
	Node    int // index in the Cluster
	Verb    string
	Objects []string
	Options []string
}

// Generate returns the sequence of a seed. It has n calls.
func Generate(seed uint64, n int) []Call {
	r := rand.New(rand.NewPCG(seed, 0))
	var weighted []verb
	for _, v := range verbs {
		weighted = append(weighted, slices.Repeat([]verb{v}, v.weight)...)
	}
	// A beginning that gives the later calls something to work on.
	first := []string{"network-create", "volume-create", "create", "create", "start"}
	var calls []Call
	for i := range n {
		v := weighted[r.IntN(len(weighted))]
		if i < len(first) {
			v, _ = verbNamed(first[i])
		}
		c := Call{Verb: v.name, Options: pickOptions(r, v)}
		for _, names := range v.objects {
			c.Objects = append(c.Objects, names[min(r.IntN(len(names)), r.IntN(len(names)+1))]) // the first ones more often
		}
		calls = append(calls, c)
	}
	return calls
}

// pickOptions returns some options of a verb. Of options that are the same up to "=", it takes one at most.
func pickOptions(r *rand.Rand, v verb) (out []string) {
	all := slices.Sorted(maps.Keys(v.options))
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	taken := map[string]bool{}
	for _, o := range all[:min(len(all), r.IntN(v.most+1))] {
		if group, _, _ := strings.Cut(o, "="); !taken[group] {
			taken[group], out = true, append(out, o)
		}
	}
	slices.Sort(out)
	return out
}

// GenerateOn returns a sequence for several nodes. Each node gets the calls of a sequence of its own, with the same names.
func GenerateOn(nodes int, seed uint64, n int) (calls []Call) {
	r := rand.New(rand.NewPCG(seed, 1))
	left := make([][]Call, nodes)
	for i := range left {
		left[i] = Generate(seed*uint64(nodes)+uint64(i), n)
	}
	for range n {
		i := r.IntN(nodes)
		c := left[i][0]
		c.Node, left[i] = i, left[i][1:]
		calls = append(calls, c)
	}
	return calls
}
