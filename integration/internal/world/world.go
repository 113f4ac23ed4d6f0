// Package world is a cluster for scenarios and generated days, as its users and its bad luck meet it: commands that
// are typed on a node or on a laptop, and machines that fail. The machines are simulated, or those of a lab.
package world

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
	"github.com/shoalnet/shoal/internal/testkit/imagefile"
)

// Patience bounds each command and each wait. Only a failing test waits that long.
const Patience = time.Minute

// World has the machines node1, node2 and so on.
type World struct {
	Dir      string // removed by Close
	Nodes    []*Node
	Registry *sim.Registry // nil in a lab
	// Unsaved is the age up to which an agent's knowledge of the cluster can be lost in a power cut.
	Unsaved time.Duration

	serve   func(at netip.AddrPort, on bool) error
	program []byte // of package app, for images
	close   func() error
	copy    func(n *Node, at netip.Addr) error

	binaries string // the directory with its own shoal; empty: it has the one under test
}

// Machine is a node's computer.
type Machine interface {
	fragile
	Socket() string
	DockerSocket() string
	DataDir() string
	Start() error // switches it on, or starts its agent again
	StopAgent() error
	PowerOff() error
	Has(netip.Addr) (bool, error) // reports whether a floating address is on one of its devices
}

// Node is a machine with its place in the world.
type Node struct {
	Machine
	Name string
	Addr netip.Addr
	API  *client.Client

	log   string   // the file of the agent's log
	enter []string // the command that runs another in the node's network
}

// Node returns a node by its name, or nil.
func (w *World) Node(name string) *Node {
	if i := slices.IndexFunc(w.Nodes, func(n *Node) bool { return n.Name == name }); i >= 0 {
		return w.Nodes[i]
	}
	return nil
}

// OnLAN returns an address of the /24 that the machines share. 1 is the address of node1, and 254 that of the router.
func (w *World) OnLAN(host byte) netip.Addr {
	a := w.Nodes[0].Addr.As4()
	a[3] = host
	return netip.AddrFrom4(a)
}

// Serve starts or stops a server at a TCP port of the router.
func (w *World) Serve(port uint16, on bool) error {
	return w.serve(netip.AddrPortFrom(w.OnLAN(254), port), on)
}

// PowerCut switches several machines off at once.
func PowerCut(nodes []*Node) error {
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { errs[i] = n.PowerOff() })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Close ends all machines, and removes their files.
func (w *World) Close() error { return errors.Join(w.close(), os.RemoveAll(w.Dir)) }

// Image returns an image that runs the server of package app. Its variable BUILD tells it from other images.
// env has further variables.
func (w *World) Image(build string, env ...string) (imagefile.Image, error) {
	return w.ImageWithVolumes(build, nil, env...)
}

// ImageWithVolumes is Image with a VOLUME at each of some directories.
func (w *World) ImageWithVolumes(build string, volumes []string, env ...string) (imagefile.Image, error) {
	config := map[string]any{"Entrypoint": []string{"/app"}, "Cmd": []string{"serve"}, "Env": append([]string{"BUILD=" + build}, env...)}
	dirs := map[string]struct{}{}
	for _, dir := range volumes {
		dirs[dir], config["Volumes"] = struct{}{}, dirs
	}
	return imagefile.New(runtime.GOARCH, config, imagefile.File{Name: "app", Mode: 0o755, Data: w.program})
}

// WriteImage saves an Image under a name, as docker save does.
func (w *World) WriteImage(file, name, build string, volumes ...string) error {
	image, err := w.ImageWithVolumes(build, volumes)
	if err != nil {
		return err
	}
	b, err := image.Archive(name)
	if err != nil {
		return err
	}
	return os.WriteFile(file, b, 0o644)
}

// WriteLogs writes the last lines of each agent's log.
func (w *World) WriteLogs(to io.Writer, lines int) {
	for _, n := range w.Nodes {
		b, _ := os.ReadFile(n.log)
		all := slices.Collect(bytes.Lines(b))
		_, _ = fmt.Fprintf(to, "--- log of %s\n%s", n.Name, bytes.Join(all[max(0, len(all)-lines):], nil))
	}
}

// Volumes returns the directory in which the node's agent finds its volumes.
func (n *Node) Volumes() string { return filepath.Join(n.DataDir(), "volumes") }

// Unmounted returns where the node's volumes are while it runs without their disk.
func (n *Node) Unmounted() string { return n.Volumes() + ".unmounted" }

// Boot switches a machine on, with or without the disk of its volumes. The disk hides what was written without it.
func (n *Node) Boot(disk bool) error {
	_, err := os.Stat(n.Unmounted())
	switch mounted := err != nil; {
	case mounted == disk:
		err = nil
	case disk:
		err = errors.Join(os.RemoveAll(n.Volumes()), os.Rename(n.Unmounted(), n.Volumes()))
	default:
		err = errors.Join(os.MkdirAll(n.Volumes(), 0o711), os.Rename(n.Volumes(), n.Unmounted()))
	}
	if err != nil {
		return err
	}
	return n.Start()
}

// Await repeats a check until it passes. After Patience it returns the last error.
func Await(ctx context.Context, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, 400*time.Millisecond) {
		if err := check(); err == nil || !sleep.For(ctx, pause) {
			return err
		}
	}
}

// AddUser creates a user with the flags of 'shoal user create', and sets up the user's laptop for shoal and docker.
func (w *World) AddUser(ctx context.Context, on *Node, name string, flags ...string) error {
	r := w.Run(ctx, Command{Node: on, Args: slices.Concat([]string{"shoal", "user", "create", "-q"}, flags, []string{name})})
	if r.Code == 0 {
		r = w.Run(ctx, Command{Node: on, User: name, Args: []string{"shoal", "context", "add", userContext, strings.TrimSpace(r.Stdout)}})
	}
	if r.Code == 0 {
		r = w.Run(ctx, Command{Node: on, User: name, Args: []string{"shoal", "context", "docker", userContext}})
	}
	return r.Err()
}
