package claims

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/metrics"
)

// Check reports the nodes whose claims the managers deny.
func (v *Verifier) Check(_ context.Context, node *doctor.Node, r *doctor.Report) {
	names := map[string]string{}
	if view := node.View(); view != nil {
		for _, p := range view.Peers {
			names[p.ID] = p.Name
		}
	}
	var out []string
	for id, n := range v.claims.wrongs() {
		if names[id] != "" {
			id = names[id]
		}
		out = append(out, fmt.Sprintf("%s (%d)", id, n))
	}
	if len(out) == 0 {
		return
	}
	slices.Sort(out)
	r.Add("endpoints", doctor.Error("nodes announce addresses or replicas that the managers didn't assign to them, and these are ignored: "+strings.Join(out, ", "),
		"this ends within seconds if the node was cut off; otherwise compare its tasks with 'shoal node ps NODE', and restart its agent"))
}

var descNotGiven = metrics.Desc("endpoints_not_given", "Endpoints on networks of this node that another node says it has, and the managers say it has not.")

// Collect sends the number of claims that the managers deny.
func (v *Verifier) Collect(out metrics.Sink) {
	denied := 0
	for _, n := range v.claims.wrongs() {
		denied += n
	}
	out.Gauge(descNotGiven, float64(denied))
}
