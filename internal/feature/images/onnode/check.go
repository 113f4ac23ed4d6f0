package onnode

import (
	"context"
	"time"

	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

// doctorTime bounds doctor's question about the images of services.
const doctorTime = 5 * time.Second

// Check reports needed images that are about to leave the cluster.
func (k *Keeper) Check(ctx context.Context, n *doctor.Node, r *doctor.Report) {
	c := n.Cluster()
	if !c.HasAll || len(c.Services) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, doctorTime)
	defer cancel()
	needs := imagecheck.Needs(ctx, k.cfg.Managers)
	for _, w := range imagecheck.Stranded(needs, c.Nodes, "") {
		r.Add("images", doctor.Warn(w.Message, w.Hint))
	}
}
