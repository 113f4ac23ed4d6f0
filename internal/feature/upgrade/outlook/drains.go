package outlook

import (
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// jobRuns names the jobs that no longer run by themselves in some case.
func (Cluster) jobRuns(v *spec.Service) (text, hint string) {
	name := v.Spec.Name
	switch {
	case !v.Spec.Job() || v.Spec.Global() && v.Spec.Scheduled():
		return "", ""
	case v.Spec.Scheduled():
		return "if a node goes down during a run, the next run will wait for that node",
			"If the node is off, run " + advice.ReplaceReplicas.For(name) + "."
	}
	text = "a rollback, or a new version of a secret or config, will start no run"
	if !v.Spec.Global() {
		text += "; if a node goes down during a run, the retry will wait for that node"
	}
	return text, "Start a run with " + advice.RunJob.For(name) + "."
}

// failingDrains names the nodes whose drain will keep tasks running, because their constraints fit no other node or they
// have no service. It doesn't look at room.
func (c Cluster) failingDrains() (out []Change) {
	services := map[string]*spec.ServiceSpec{}
	for i := range c.Services {
		services[c.Services[i].ID] = &c.Services[i].Spec
	}
	fitting := map[string]int{} // by the service's ID
	for id, sp := range services {
		fitting[id] = c.fittingNodes(sp.Constraints)
	}
	stay := map[string][]string{} // by the node's ID
	for _, t := range c.Tasks {
		sp := services[t.Service]
		replicated := sp != nil && !sp.Job() && !sp.Global()
		pinned := replicated && fitting[t.Service] < 2
		if t.Live() && (t.Service == "" || pinned) {
			stay[t.Node] = append(stay[t.Node], t.Name)
		}
	}
	for _, n := range c.Nodes {
		if names := stay[n.ID]; len(names) > 0 && len(c.Nodes) > 1 {
			out = append(out, Change{Kind: "node", Name: n.Name,
				Text: "a drain will keep " + spec.Few(names) + " running, and exit with 1",
				Hint: "Stop these first, or add -d to a drain that shouldn't wait."})
		}
	}
	return out
}

// fittingNodes counts the nodes that meet some constraints, up to two.
func (c Cluster) fittingNodes(constraints []string) (count int) {
	for i := 0; i < len(c.Nodes) && count < 2; i++ {
		if !slices.ContainsFunc(constraints, func(text string) bool {
			rule, err := spec.ParseConstraint(text)
			return err == nil && !rule.Match(c.Nodes[i])
		}) {
			count++
		}
	}
	return count
}
