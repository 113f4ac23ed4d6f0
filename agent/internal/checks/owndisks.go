package checks

import (
	"context"
	"fmt"
	"slices"

	"github.com/docker/go-units"

	"github.com/shoalnet/shoal/agent/internal/disk"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/volume"
)

// OwnDisks are the disks that Shoal fills on every node. Each field may be empty.
type OwnDisks struct {
	DataDir string
	Volumes *volume.Store
	Images  runtime.Images
}

// Values of the label disk.
const (
	agentDisk   = "agent"
	imagesDisk  = "images"
	volumesDisk = "volumes"
)

// each calls fn with the disks that can be measured.
func (o OwnDisks) each(ctx context.Context, fn func(use, dir string, r *room)) {
	uses, dirs := []string{agentDisk, imagesDisk, volumesDisk}, []string{o.DataDir, "", ""}
	if store, ok := o.Images.(interface{ ImageDir(context.Context) string }); ok {
		ctx, cancel := context.WithTimeout(ctx, measureTime)
		defer cancel()
		dirs[1] = store.ImageDir(ctx)
	}
	if o.Volumes != nil {
		dirs[2] = o.Volumes.Dir
	}
	ctx, cancel := context.WithTimeout(ctx, measureTime)
	defer cancel()
	for i, r := range measureAll(ctx, dirs) {
		if r != nil {
			fn(uses[i], dirs[i], r)
		}
	}
}

// withOwnDisks adds the disks of the agent and of images to those of volumes.
func withOwnDisks(ctx context.Context, disks []*volumeDisk, own OwnDisks) []*volumeDisk {
	own.each(ctx, func(use, dir string, r *room) {
		i := slices.IndexFunc(disks, func(d *volumeDisk) bool { return d.device == r.device && d.bytes == r.bytes })
		if i < 0 {
			i, disks = len(disks), append(disks, &volumeDisk{dir: dir, room: *r})
		}
		if use == imagesDisk {
			disks[i].images = own.Images
		} else {
			disks[i].agent = true
		}
	})
	// The agent reports it as a problem when its own disk is full.
	return slices.DeleteFunc(disks, func(d *volumeDisk) bool {
		full := d.freeBytes < disk.MinRoom || d.inodes > 0 && d.freeInodes == 0
		return full && d.agent && len(d.volumes) == 0
	})
}

// unusedImages returns the end of a sentence that says what a prune can free, or "". store may be nil.
func unusedImages(ctx context.Context, store runtime.Images) string {
	if store == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, measureTime)
	defer cancel()
	all, _ := store.Images(ctx) // another check names a containerd that fails
	sizes := map[string]int64{}
	for _, i := range all {
		sizes[i.Digest] = i.Size
	}
	for _, i := range all {
		if len(i.InUse) > 0 {
			delete(sizes, i.Digest)
		}
	}
	if len(sizes) == 0 {
		return ""
	}
	var sum int64
	for _, size := range sizes {
		sum += size
	}
	return fmt.Sprintf("; no task uses %s of %s", prose.Many(len(sizes), "image", "images"), units.HumanSize(float64(sum)))
}

var (
	descFree = metrics.Desc("disk_free_bytes", "Space that programs can still use on the disk of the agent's data, of images or of volumes.", "disk")
	descSize = metrics.Desc("disk_size_bytes", "Size of the disk of the agent's data, of images or of volumes.", "disk")
)

// Collector returns the metrics of the disks' space.
func (o OwnDisks) Collector(ctx context.Context) metrics.Collector {
	return func(out metrics.Sink) {
		o.each(ctx, func(use, _ string, r *room) {
			out.Gauge(descFree, float64(r.freeBytes), use)
			out.Gauge(descSize, float64(r.bytes), use)
		})
	}
}
