package checks

import (
	"context"
	"fmt"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

// forgottenCanary is the age at which a canary that waits for a person is worth a warning.
const forgottenCanary = 24 * time.Hour

// Canaries checks that the canaries have their replicas and their shares. It says nothing if there is none.
func Canaries(_ context.Context, n *doctor.Node, r *doctor.Report) {
	for _, s := range n.Cluster().Services {
		if client.ActiveCanary(s) != nil {
			r.Add("canaries", canaryFinding(s))
		}
	}
}

func canaryFinding(s *shoalv1.Service) doctor.Finding {
	c, name, line := s.Canary, s.GetSpec().GetName(), client.CanaryLine(s)
	if f := client.WithoutWeights(s); f != nil {
		return doctor.Warn(line+", but "+f.Node+" ignores the share", f.Message)
	}
	look := fmt.Sprintf("see 'shoal svc ps %s', or end it with %s", name, advice.EndCanary.For(name))
	switch {
	case c.GetNew().GetFailures() > 0:
		return doctor.Warn(fmt.Sprintf("%s; failed replicas: %d; the last: %s", line, c.New.Failures, c.Message), look)
	case c.Running < c.Desired:
		return doctor.Warn(line, look)
	case c.AutoMs == 0 && time.Since(time.UnixMilli(c.StartedAtMs)) > forgottenCanary:
		return doctor.Warn(line+", for more than a day",
			"decide with "+advice.PromoteCanary.For(name)+" or "+advice.EndCanary.For(name))
	}
	return doctor.OK(line)
}
