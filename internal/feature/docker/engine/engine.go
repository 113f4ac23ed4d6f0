// Package engine puts containers of an unmodified Docker Engine on Shoal's networks.
//
// It has two halves. The first is a plugin: the Engine calls it on a unix socket as a driver of
// networks and as a driver of their addresses (plugin.go, driver.go, ipam.go). The second keeps the
// Engine's networks as the cluster's are (sync.go), and describes its containers (containers.go).
// The Engine starts containers before it answers on its own socket. So the first half never asks
// the Engine anything.
//
// What is attached is a task of the managers whose network namespace is the container's
// (spec.Owner). It ends with that namespace, so the package has nothing to clean up after a crash.
package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/internal/api/client"
)

// Defaults of the agent.
const (
	DefaultHost = "unix:///run/docker.sock"
	PluginDir   = "/run/docker/plugins" // where the Engine looks for sockets
)

// Config of an Engine.
type Config struct {
	Client *client.Client // of this node's agent
	Host   string         // the Engine's socket, as unix://PATH
	Driver string         // name of the plugin, and of the networks' driver
	Plugin string         // the plugin's socket
	Dir    string         // for what must outlast the agent
	Own    []string       // sockets of Docker's API that Shoal itself serves
	Log    *slog.Logger
}

// Engine connects a Docker Engine with this node.
type Engine struct {
	cfg   Config
	store *store
	wake  chan struct{} // something has changed that the Engine's side depends on

	waiting  chan chan struct{}     // each is closed after the next comparison
	inStep   atomic.Bool            // the last comparison went well
	removing atomic.Pointer[string] // the Engine's ID of the network that a comparison is removing

	mu       sync.Mutex
	findings []string
}

// ValidateHost checks the address of an Engine.
func ValidateHost(host string) error {
	if path, ok := strings.CutPrefix(host, "unix://"); !ok || !filepath.IsAbs(path) {
		return fmt.Errorf("%q: use the Docker Engine's unix socket, like %s, or off", host, DefaultHost)
	}
	return nil
}

// New returns an Engine. It reads what an earlier one has left in the directory.
func New(cfg Config) (*Engine, error) {
	s, err := openStore(filepath.Join(cfg.Dir, "docker-engine.json"), cfg.Log)
	if err != nil {
		return nil, err
	}
	return &Engine{cfg: cfg, store: s, wake: make(chan struct{}, 1), waiting: make(chan chan struct{})}, nil
}

// Run serves the Engine until ctx ends.
func (e *Engine) Run(ctx context.Context) {
	ln, err := listen(e.cfg.Plugin)
	if err != nil {
		e.cfg.Log.Error("Docker Engine can't use Shoal's networks", "error", err)
		return
	}
	srv := &http.Server{Handler: e.handler(), ReadHeaderTimeout: 10 * time.Second, BaseContext: func(net.Listener) context.Context { return ctx }}
	var wg sync.WaitGroup
	wg.Go(func() { e.sync(ctx) })
	wg.Go(func() {
		<-ctx.Done()
		srv.Close()
	})
	if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
		e.cfg.Log.Error("the plugin for Docker Engine no longer answers", "error", err)
	}
	wg.Wait()
}

// listen opens the plugin's socket, in the place of one that nobody serves.
func listen(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	if c, err := net.Dial("unix", path); err == nil {
		c.Close()
		return nil, fmt.Errorf("another process serves %s", path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		ln.Close()
		return nil, err
	}
	return ln, nil
}

// Findings are what a person should do something about.
func (e *Engine) Findings() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.findings
}

// kick has sync look again.
func (e *Engine) kick() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}
