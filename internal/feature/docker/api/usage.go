package api

import (
	"io/fs"
	"net/http"
	"path/filepath"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/volume"
)

// diskUsage tells what images, containers and volumes of this node take, as versions of the
// API before 1.52 have it.
func (s *Server) diskUsage(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	images, err := s.images(ctx)
	if err != nil {
		return err
	}
	var out struct {
		LayersSize int64
		Images     []image.Summary
		Containers []container.Summary
		Volumes    []volume.Volume
		BuildCache []any
	}
	out.Images, out.Containers, out.Volumes, out.BuildCache = []image.Summary{}, []container.Summary{}, []volume.Volume{}, []any{}
	for _, i := range images {
		summary := i.summary()
		summary.SharedSize = 0 // with -1, clients count no image as used
		out.Images = append(out.Images, summary)
		out.LayersSize += max(i.first.GetSize(), 0)
	}
	all, nets, err := s.here(ctx, true)
	if err != nil {
		return err
	}
	for _, c := range all {
		if d, ok := s.summary(c, nets, func() imageSet { return images }); ok {
			out.Containers = append(out.Containers, d)
		}
	}
	volumes, err := s.volumes(r)
	if err != nil {
		return err
	}
	for _, v := range volumes {
		d := volumeOf(r, v)
		d.UsageData = &volume.UsageData{RefCount: int64(len(v.InUse)), Size: -1}
		if v.GetDriver() == "" {
			d.UsageData.Size = sizeOf(v.GetPath())
		}
		out.Volumes = append(out.Volumes, d)
	}
	return ok(w, out)
}

// sizeOf adds up the files below a directory; -1: it can't be read.
func sizeOf(dir string) int64 {
	n := int64(0)
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		if info, err := d.Info(); err == nil { // else it is gone by now
			n += info.Size()
		}
		return nil
	})
	if err != nil {
		return -1
	}
	return n
}
