package problems

import (
	"strings"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
)

// backendDown finds servers outside of the cluster that are down, and names of them that don't resolve.
func (d diagnosis) backendDown() *Problem {
	found := client.BackendProblems(d.Service)
	if len(found) == 0 {
		return nil
	}
	return &Problem{
		Title: "Service " + d.name + " has a failing backend",
		Text:  prose.Sentence(prose.Short(strings.Join(found, "; "))),
		Hint:  "check the servers and their names, and see 'shoal svc ps " + d.name + "'",
	}
}
