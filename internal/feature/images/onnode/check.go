package onnode

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

// Bounds of doctor's questions about the images of services.
const (
	doctorTime = 5 * time.Second
	doctorOnce = 8 // images that are read at the same time
)

// Check reports needed images that are about to leave the cluster, and volumes that an image's VOLUME covers.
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
	configs := k.configs(ctx, c, needs)
	for _, s := range c.Services {
		if config := configs[s.GetSpec().GetTask().GetContainer().GetImage()]; config != nil {
			for _, w := range imagecheck.Covered(s.GetSpec(), *config) {
				r.Add("volumes", doctor.Warn(w.Message, w.Hint))
			}
		}
	}
}

// configs reads the configurations of the images of services with data, by the images' names in the specs.
func (k *Keeper) configs(ctx context.Context, c *doctor.Cluster, needs []*shoalv1.ImageNeed) map[string]*[]byte {
	holders, tasks := map[string][]string{}, map[string][]*shoalv1.Task{}
	for _, n := range needs {
		holders[n.GetImage()] = n.GetNodes()
	}
	for _, t := range c.Tasks {
		image := t.GetSpec().GetContainer().GetImage()
		tasks[image] = append(tasks[image], t)
	}
	inspect := func(ctx context.Context, node, image string) (*shoalv1.ImageInspectResponse, error) {
		return k.cfg.Dial(node).ImageInspect(ctx, &shoalv1.ImageInspectRequest{Image: image})
	}
	configs := map[string]*[]byte{}
	var readers errgroup.Group
	readers.SetLimit(doctorOnce)
	for _, s := range c.Services {
		image := s.GetSpec().GetTask().GetContainer().GetImage()
		if configs[image] != nil || !imagecheck.KeepsData(s.GetSpec()) {
			continue
		}
		config, nodes := new([]byte), append(imagecheck.Runners(tasks[image], image), holders[image]...)
		configs[image] = config
		readers.Go(func() error { *config = imagecheck.Config(ctx, inspect, image, nodes); return nil })
	}
	_ = readers.Wait() // none fails
	return configs
}
