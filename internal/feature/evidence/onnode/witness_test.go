package onnode

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/shoalnet/shoal/internal/feature/evidence"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// portKernel notes the port that it is asked to watch.
type portKernel struct {
	evidence.Kernel
	port atomic.Uint32
}

func (k *portKernel) Watch(port uint16) (evidence.Watcher, error) {
	k.port.Store(uint32(port))
	return nil, errors.New("no eBPF")
}

// TestAdoptedProxy: after a restart, the proxy serves before the agent has its first view.
func TestAdoptedProxy(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var view atomic.Pointer[spec.View]
		kernel := &portKernel{}
		w := New(Config{Kernel: kernel, Name: func() string { return "node1" }, View: view.Load, Routes: func() bool { return true },
			Log: slog.New(slog.DiscardHandler)})
		go w.Run(t.Context())
		synctest.Wait()
		view.Store(&spec.View{Underlay: spec.Underlay{VXLANPort: 4790}})
		w.Passed(reconcile.Pass{})
		synctest.Wait()
		if got := kernel.port.Load(); got != 4790 {
			t.Errorf("the programs have the port %d", got)
		}
	})
}
