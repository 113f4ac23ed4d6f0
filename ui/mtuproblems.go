package ui

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// shortPaths matches doctor's finding about paths that drop long packets.
var shortPaths = regexp.MustCompile(`^the network between (\S+) and (.+?) (drops packets longer than .*)$`)

// mtuProblems returns one problem for all paths that drop packets of the same length, which both of
// their ends find, and the other findings.
func mtuProblems(found []finding) (out []problem, rest []finding) {
	type fault struct {
		ends  map[string]map[string]bool // by node: the other ends of its paths
		hints map[string]string          // by node
	}
	faults := map[string]fault{}
	for _, f := range found {
		m := shortPaths.FindStringSubmatch(f.Message)
		if f.Name != "mtu" || m == nil {
			rest = append(rest, f)
			continue
		}
		x, known := faults[m[3]]
		if !known {
			x = fault{map[string]map[string]bool{}, map[string]string{}}
			faults[m[3]] = x
		}
		x.hints[m[1]] = f.Hint
		for other := range strings.SplitSeq(m[2], ", ") {
			for _, end := range [][2]string{{m[1], other}, {other, m[1]}} {
				if x.ends[end[0]] == nil {
					x.ends[end[0]] = map[string]bool{}
				}
				x.ends[end[0]][end[1]] = true
			}
		}
	}
	for effect, x := range faults {
		nodes := slices.Sorted(maps.Keys(x.ends))
		most := slices.MaxFunc(nodes, func(a, b string) int { return len(x.ends[a]) - len(x.ends[b]) })
		p := problem{Level: levelError, Title: "The network between " + spec.Few(nodes) + " drops long packets", Text: sentence("it " + effect), Nodes: nodes,
			Hint: cmp.Or(x.hints[most], x.hints[slices.Min(slices.Collect(maps.Keys(x.hints)))]), rank: rankPath}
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
