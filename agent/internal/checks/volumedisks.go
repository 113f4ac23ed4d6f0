package checks

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// A disk is nearly full with at most lowPercent free. A large disk has time left at that share, so it must also have
// less than lowBytes or lowInodes, or at most lastPercent.
const (
	lowPercent, lastPercent = 10, 2
	lowBytes, lowInodes     = 5 << 30, 100_000
	fullBytes               = 1 << 20 // a database can't extend its log
)

// measureTime is how long doctor waits for all disks. The server of a volume may not answer.
const measureTime = 2 * time.Second

// VolumeDisks warns of the disks of volumes, of the agent and of images that are full or nearly full. store and images
// may be nil.
func VolumeDisks(store *volume.Store, images runtime.Images) doctor.Check {
	return func(ctx context.Context, n *doctor.Node, r *doctor.Report) {
		var disks []*volumeDisk
		if store != nil {
			volumes, err := store.List()
			if err != nil {
				r.Add("disk", doctor.Warn("can't check the disks of volumes: "+err.Error(), "check the disk of "+store.Dir))
			}
			disks = disksOf(ctx, store.Dir, volumes)
		}
		for _, d := range withOwnDisks(ctx, disks, OwnDisks{DataDir: n.DataDir, Images: images}) {
			r.Add("disk", d.findings(ctx)...)
		}
	}
}

// volumeDisk is a file system with volumes, or with the agent's data or images.
type volumeDisk struct {
	dir     string // a directory on it
	volumes []string
	agent   bool           // it has the agent's data
	images  runtime.Images // nil: it has none
	room
}

// room is the size of a file system, and how much of it programs can still use.
type room struct {
	device             uint64
	bytes, freeBytes   uint64
	inodes, freeInodes uint64
}

// disksOf returns the file systems of some volumes, and that of their directory dir if it is a disk of its own.
func disksOf(ctx context.Context, dir string, volumes []volume.Volume) (disks []*volumeDisk) {
	ctx, cancel := context.WithTimeout(ctx, measureTime)
	defer cancel()
	paths := []string{filepath.Dir(dir), dir}
	for _, v := range volumes {
		paths = append(paths, v.Path)
	}
	rooms := measureAll(ctx, paths)
	parent, own := rooms[0], rooms[1]
	// With a quota, directories of one device have different sizes.
	seen := map[[2]uint64]*volumeDisk{}
	on := func(r *room, path string) *volumeDisk {
		id := [2]uint64{r.device, r.bytes}
		if seen[id] == nil {
			seen[id] = &volumeDisk{dir: path, room: *r}
			disks = append(disks, seen[id])
		}
		return seen[id]
	}
	if own != nil && parent != nil && own.device != parent.device {
		on(own, dir)
	}
	for i, v := range volumes {
		r := rooms[2+i]
		shared := r != nil && own != nil && r.device == own.device
		if r == nil || shared && v.Elsewhere() && !v.Binds() { // it isn't mounted now
			continue
		}
		path := v.Path
		if shared && r.bytes == own.bytes {
			r, path = own, dir
		}
		d := on(r, path)
		d.volumes = append(d.volumes, v.Name)
	}
	return disks
}

// measuring has the paths whose file system has not answered yet. Each has at most one goroutine that waits for it.
var measuring sync.Map

// measureAll returns the room at each path. It is nil if the file system fails, is read-only, or doesn't answer before
// ctx ends.
func measureAll(ctx context.Context, paths []string) []*room {
	calls := make([]*measurement, len(paths))
	for i, path := range paths {
		mine := &measurement{done: make(chan struct{})}
		running, waits := measuring.LoadOrStore(path, mine)
		if calls[i], _ = running.(*measurement); !waits {
			go func() {
				mine.room = measure(path)
				measuring.Delete(path)
				close(mine.done)
			}()
		}
	}
	rooms := make([]*room, len(paths))
	for i, call := range calls {
		select {
		case <-call.done:
		case <-ctx.Done():
		}
		select {
		case <-call.done:
			rooms[i] = call.room
		default:
		}
	}
	return rooms
}

type measurement struct {
	done chan struct{}
	room *room
}

func measure(path string) *room {
	var file unix.Stat_t
	var fs unix.Statfs_t
	if unix.Stat(path, &file) != nil || unix.Statfs(path, &fs) != nil || fs.Flags&unix.ST_RDONLY != 0 || fs.Bsize <= 0 {
		return nil
	}
	block := uint64(fs.Bsize)
	return &room{device: file.Dev, bytes: fs.Blocks * block, freeBytes: fs.Bavail * block, inodes: fs.Files, freeInodes: fs.Ffree}
}

// low reports whether little is free of a total. A file system without a limit has a total of 0.
func low(free, total, enough uint64) bool {
	percent := 100 * float64(free) / float64(total)
	return total > 0 && (percent <= lastPercent || percent <= lowPercent && free < enough)
}

func (d *volumeDisk) findings(ctx context.Context) (out []doctor.Finding) {
	which := "the disk of volumes"
	switch {
	case len(d.volumes) == 1:
		which = "the disk of volume " + d.volumes[0]
	case len(d.volumes) > 1:
		which += " " + spec.Few(d.volumes)
	case d.agent:
		which = "the disk of the agent's data"
	case d.images != nil:
		which = "the disk of images"
	}
	which += " (" + d.dir + ")"
	remedy := "enlarge the disk, stop the service that fills it and delete files, or move a volume with 'shoal volume move'"
	if len(d.volumes) == 0 && (d.agent || d.images != nil) {
		remedy = "enlarge the disk, or delete files"
	}
	if d.images != nil {
		remedy = "remove unused images with 'shoal image prune --all', " + remedy
	}
	if low(d.freeBytes, d.bytes, lowBytes) {
		state := "nearly full"
		if d.freeBytes < min(fullBytes, d.bytes/100) {
			state = "full, so writes fail"
		}
		out = append(out, doctor.Warn(fmt.Sprintf("%s is %s: %s of %s are free%s", which, state,
			units.HumanSize(float64(d.freeBytes)), units.HumanSize(float64(d.bytes)), unusedImages(ctx, d.images)), remedy))
	}
	if low(d.freeInodes, d.inodes, lowInodes) {
		state := "nearly full"
		if d.freeInodes == 0 {
			state = "full, so no file can be created"
		}
		out = append(out, doctor.Warn(fmt.Sprintf("%s is %s: %d of %d inodes are free", which, state, d.freeInodes, d.inodes), remedy))
	}
	return out
}
