package checks

import (
	"context"
	"fmt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

// Services checks that the services have their replicas.
func Services(_ context.Context, n *doctor.Node, r *doctor.Report) {
	c := n.Cluster()
	if c.Unlisted != nil {
		r.Add("services", doctor.Warn("can't check all services and volumes, because the leader didn't list them: "+client.Message(c.Unlisted),
			"run 'shoal doctor' again, and check the leader's load"))
	}
	if c.HasAll {
		r.Add("services", serviceFindings(c)...)
	}
}

// serviceFindings reports the services that have fewer running replicas than they should,
// if a task says why, and the jobs that have failed.
func serviceFindings(o *doctor.Cluster) []doctor.Finding {
	out := drainFindings(o)
	for _, p := range client.ServiceProblems(o.Services, o.Tasks) {
		out = append(out, doctor.Warn(fmt.Sprintf("%s has %d of %d replicas: %s", p.Service.GetSpec().GetName(), p.Service.Running, client.Desired(p.Service), p.Reason), p.Hint))
	}
	tasks := map[string][]*shoalv1.Task{}
	for _, t := range o.Tasks {
		tasks[t.GetService()] = append(tasks[t.GetService()], t)
	}
	for _, s := range o.Services {
		if text, hint := client.JobProblem(s, tasks[s.GetId()]); text != "" {
			out = append(out, doctor.Warn(text, hint))
		}
	}
	if out == nil {
		out = []doctor.Finding{doctor.OK("no problems with services")}
	}
	return out
}
