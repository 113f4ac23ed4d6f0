package problems

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/spec"
)

// mtuProblems returns one problem for all paths that drop packets of the same length, which both of
// their ends find, and the other findings.
func mtuProblems(found []Finding) (out []Problem, rest []Finding) {
	type fault struct {
		ends  map[string]map[string]bool // by node: the other ends of its paths
		hints map[string]string          // by node
	}
	faults := map[string]fault{}
	for _, f := range found {
		if f.why.Code != cause.ShortPaths {
			rest = append(rest, f)
			continue
		}
		node, effect := f.why.Arg(cause.Node), cause.Drops(f.why)
		x, known := faults[effect]
		if !known {
			x = fault{map[string]map[string]bool{}, map[string]string{}}
			faults[effect] = x
		}
		x.hints[node] = f.Hint
		for _, other := range cause.NodesOf(f.why) {
			for _, end := range [][2]string{{node, other}, {other, node}} {
				if x.ends[end[0]] == nil {
					x.ends[end[0]] = map[string]bool{}
				}
				x.ends[end[0]][end[1]] = true
			}
		}
	}
	for effect, x := range faults {
		nodes := slices.Sorted(maps.Keys(x.ends))
		if len(nodes) == 0 {
			continue
		}
		most := slices.MaxFunc(nodes, func(a, b string) int { return len(x.ends[a]) - len(x.ends[b]) })
		p := Problem{Level: LevelError, Title: "The network between " + spec.Few(nodes) + " drops long packets", Text: prose.Sentence("it " + effect), Nodes: nodes,
			Hint: cmp.Or(x.hints[most], x.hints[slices.Min(slices.Collect(maps.Keys(x.hints)))]), rank: rankPath, Kind: KindPath}
		switch {
		case len(nodes) == 2:
			p.Title = "The network between " + nodes[0] + " and " + nodes[1] + " drops long packets"
		case !slices.ContainsFunc(nodes, func(n string) bool { return n != most && (len(x.ends[n]) > 1 || !x.ends[n][most]) }):
			p.Title, p.Nodes = "The network to "+most+" drops long packets", []string{most}
		}
		out = append(out, p)
	}
	return out, rest
}
