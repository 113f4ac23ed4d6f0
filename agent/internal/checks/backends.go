package checks

import (
	"context"
	"fmt"
	"strings"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// Backends reports the servers outside of the cluster that are down, or that a node can't reach. It says nothing if no
// service has any.
func Backends(_ context.Context, n *doctor.Node, r *doctor.Report) {
	c := n.Cluster()
	var services []string
	var found []doctor.Finding
	for _, s := range c.Services {
		name := s.GetSpec().GetName()
		if len(s.GetSpec().GetBackends()) == 0 {
			continue
		}
		services = append(services, name)
		if problems := client.BackendProblems(s); len(problems) > 0 {
			found = append(found, doctor.Warn(
				fmt.Sprintf("%s has %d of %d backends: %s", name, s.GetRunning(), s.GetDesired(), strings.Join(problems, "; ")),
				"check the servers and their names, and see 'shoal svc ps "+name+"'"))
		}
		for _, f := range s.GetFaults() {
			if f.GetCause().GetCode() == cause.BackendDown {
				found = append(found, doctor.Warn(fmt.Sprintf("%s: %s %s", name, f.GetNode(), f.GetMessage()),
					"let that node through the server's firewall, and check its routes; "+
						"if only some nodes can reach the server, name them with --backend-constraint-add"))
			}
		}
	}
	if len(services) == 0 {
		return
	}
	if len(found) == 0 {
		found = append(found, doctor.OK("the backends of "+spec.Few(services)+" are up"))
	}
	r.Add("outside", found...)
}
