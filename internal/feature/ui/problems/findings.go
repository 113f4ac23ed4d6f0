package problems

import (
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
)

// findingProblem is the problem of a service or task, named by subject, whose program misses connections.
func findingProblem(subject, where string, f *findings.Finding) *Problem {
	p := &Problem{Level: LevelError, Title: prose.Capital(subject) + " refuses connections", Text: prose.Short(where + ": " + f.Message + "."), Hint: prose.Short(f.Hint), rank: rankService}
	if findings.Partial(f) {
		p.Level, p.Title = LevelWarn, prose.Capital(subject)+" refuses some connections"
	}
	return p
}

// Refuses reports whether a task's node has found that it refuses all connections to a port.
func Refuses(t *shoalv1.Task) bool { return findings.Of(t) != nil && !findings.Partial(t.Finding) }

// misbound reports a replica that doesn't listen where it is called.
func (d diagnosis) misbound() *Problem {
	t := d.newest(func(t *shoalv1.Task) bool { return findings.Of(t) != nil })
	if t == nil {
		return nil
	}
	return findingProblem("service "+d.name, d.where(t), t.Finding)
}

// OfTasks returns the findings about tasks that are no replicas.
func OfTasks(nodes []*shoalv1.NodeInfo) []Problem {
	var out []Problem
	for _, n := range nodes {
		for _, f := range n.Findings {
			// Doctor has what a node can't set up.
			if f.Task != "" && f.Kind != findings.Setup {
				p := findingProblem(f.Subject, f.Task+" on "+n.Name, f)
				p.Nodes = []string{n.Name}
				out = append(out, *p)
			}
		}
	}
	return out
}
