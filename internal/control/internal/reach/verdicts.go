package reach

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// lookup returns a node, and whether its paths count.
type lookup func(id string) (spec.Node, bool)

// blocked returns the other ends of each node's blocked paths. A path is blocked if either end says so.
func blocked(reports map[string]Report, nodes lookup) map[string]map[string]bool {
	out := map[string]map[string]bool{}
	add := func(from, to string) {
		if out[from] == nil {
			out[from] = map[string]bool{}
		}
		out[from][to] = true
	}
	for id, r := range reports {
		if _, counts := nodes(id); !counts {
			continue
		}
		for _, other := range r.Dark {
			if _, counts := nodes(other); counts && other != id {
				add(id, other)
				add(other, id)
			}
		}
	}
	return out
}

func names(ids map[string]bool, nodes lookup) (out []string) {
	for id := range ids {
		n, _ := nodes(id)
		out = append(out, n.Name)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// verdicts returns the nodes that are cut off, without times. A blocked path is blamed on the end that knows of its own
// fault, or else on the one that has more of them. If both have as many, both are in doubt.
func verdicts(reports map[string]Report, nodes lookup) map[string]*spec.CutOff {
	out, paths := map[string]*spec.CutOff{}, blocked(reports, nodes)
	for id, others := range paths {
		blamed, certain := false, false
		for other := range others {
			if _, knows := reports[other].Broken[""]; !knows {
				blamed = blamed || len(others) >= len(paths[other])
				certain = certain || len(others) > len(paths[other])
			}
		}
		if blamed {
			why := cause.New(cause.NoPath, cause.Detail, spec.Few(names(others, nodes)))
			out[id] = &spec.CutOff{Cause: why, Doubtful: !certain}
		}
	}
	for id, r := range reports {
		if _, counts := nodes(id); !counts || len(r.Broken) == 0 {
			continue
		}
		if why, all := r.Broken[""]; all {
			out[id] = &spec.CutOff{Cause: why}
		} else if out[id] == nil || out[id].Doubtful {
			networks := slices.Sorted(maps.Keys(r.Broken))
			out[id] = &spec.CutOff{Cause: r.Broken[networks[0]], Networks: networks}
		}
	}
	return out
}
