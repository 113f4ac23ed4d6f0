package metrics

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/peer"
)

// Serve listens at addr, unless that is empty, until ctx ends. An address that the
// machine does not have yet, as after a boot, is waited for.
func (m *Registry) Serve(ctx context.Context, wg *sync.WaitGroup, addr string) error {
	if addr == "" {
		return nil
	}
	ln, err := net.Listen("tcp", addr)
	if err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
		return fmt.Errorf("--metrics-addr %s: %w", addr, err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET "+peer.MetricsPath, m.Handler())
	srv := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second, ReadTimeout: metricsTimeout, WriteTimeout: 2 * metricsTimeout,
		IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 1 << 14}
	wg.Go(func() {
		if err != nil {
			m.log.Warn("can't listen for metrics; retrying", "address", addr, "error", err)
			for err != nil {
				if !sleep.For(ctx, time.Second) {
					return
				}
				ln, err = net.Listen("tcp", addr)
			}
		}
		m.log.Info("serving metrics", "address", ln.Addr().String())
		stop := context.AfterFunc(ctx, func() { srv.Close() })
		defer stop()
		if err := srv.Serve(ln); err != nil && ctx.Err() == nil {
			m.log.Error("metrics server stopped", "error", err)
		}
	})
	return nil
}
