package onnode

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime"
)

// maxReported is how many images the managers are told of; of more, those that services need and the latest.
const maxReported = 512

// lookAtImages notes which images this node has, for its reports.
func (k *Keeper) lookAtImages(ctx context.Context) {
	s, ok := k.cfg.Store.(runtime.SharedImages)
	if !ok {
		return
	}
	all, err := s.HeldImages(ctx)
	if err != nil {
		return // containerd is away, of which others tell; it has the images still
	}
	if k.hold(all, k.neededOf(ctx, all)) {
		k.cfg.Changed()
	}
}

// neededEvery is how often a node with too many images asks which ones to report first.
const neededEvery = 30 * time.Second

// neededOf returns which images services needed a moment ago, if the node has more than it reports. Other nodes can
// copy only the reported ones.
func (k *Keeper) neededOf(ctx context.Context, all []runtime.HeldImage) Needs {
	if len(all) <= maxReported {
		return nil
	}
	k.mu.Lock()
	needed, at := k.needed, k.neededAt
	k.mu.Unlock()
	if time.Since(at) < neededEvery {
		return needed
	}
	var keys []string
	for _, i := range all {
		keys = append(keys, i.Name, i.Digest)
	}
	if now, err := k.Needs(ctx, keys); err == nil {
		needed = now
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.needed, k.neededAt = needed, time.Now()
	return needed
}

// hold takes the node's images, and tells whether they are others than before.
func (k *Keeper) hold(all []runtime.HeldImage, needed Needs) bool {
	rank := func(i runtime.HeldImage) int { return min(len(needed[i.Name])+len(needed[i.Digest]), 1) }
	slices.SortFunc(all, func(a, b runtime.HeldImage) int {
		return cmp.Or(rank(b)-rank(a), b.Since.Compare(a.Since), cmp.Compare(a.Name, b.Name))
	})
	var list []*shoalv1.HeldImage
	h := fnv.New64a()
	for _, i := range all[:min(len(all), maxReported)] {
		list = append(list, &shoalv1.HeldImage{Name: i.Name, Digest: i.Digest, SinceMs: i.Since.UnixMilli(), Pulled: i.Pulled})
		fmt.Fprintf(h, "%s %s %d %t\n", i.Name, i.Digest, i.Since.UnixMilli(), i.Pulled)
	}
	sum := uint64(0) // none
	if len(list) > 0 {
		sum = max(h.Sum64(), 1)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	changed := k.sum != sum
	k.held, k.sum = list, sum
	return changed
}

func (k *Keeper) isTold() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.told == k.sum
}

// tellTime bounds how long a command that changed a node's images waits until the leader
// knows.
const tellTime = 2 * time.Second

// Tell has the leader know what this node's images are now, so that a service that
// is made next finds them.
func (k *Keeper) Tell(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, tellTime)
	defer cancel()
	k.lookAtImages(ctx)
	for !k.isTold() && !k.ended.Load() && sleep.For(ctx, 10*time.Millisecond) {
	}
}

// Report adds to a report whether containers can run, a sum of the node's images, and their list if the leader
// does not have it.
func (k *Keeper) Report(req *shoalv1.ReportRequest) {
	k.mu.Lock()
	defer k.mu.Unlock()
	req.Containers, req.ContainersWhy, req.ImagesSum = k.ok, k.why, k.sum
	if k.told != k.sum {
		req.Images = k.held
	}
}

// Examined reports whether the Keeper has found out if the node runs containers.
func (k *Keeper) Examined() bool {
	ok, why := k.state()
	return ok || why != ""
}

// Reported notes which images the leader knows after it has answered a report.
func (k *Keeper) Reported(req *shoalv1.ReportRequest, resp *shoalv1.ReportResponse) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.told = req.ImagesSum; resp.WantImages {
		k.told = 0
		k.cfg.Changed()
	}
}
