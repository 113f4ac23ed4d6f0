// Package plugins looks for the node's volume plugins, and reports them to the managers.
package plugins

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime/volume"
)

// lookEvery is the time between two searches.
const lookEvery = 2 * time.Second

// Watcher knows which plugins answer.
type Watcher struct {
	Store   *volume.Store // nil: the node has no volumes
	Changed func()        // is called when the managers should get a report

	names atomic.Pointer[[]string]
}

// Run searches until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	for w.Store != nil && len(w.Store.PluginDirs) > 0 {
		if now := w.Store.Plugins(ctx); !slices.Equal(now, w.Names()) && ctx.Err() == nil {
			w.names.Store(&now)
			w.Changed()
		}
		if !sleep.Beat(ctx, lookEvery) {
			return
		}
	}
}

// Names returns the sorted names of the plugins that answered last.
func (w *Watcher) Names() []string {
	if names := w.names.Load(); names != nil {
		return *names
	}
	return nil
}

// Report adds the plugins to a report.
func (w *Watcher) Report(req *shoalv1.ReportRequest) { req.VolumePlugins = w.Names() }
