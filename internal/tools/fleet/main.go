// Fleet runs a cluster of up to some thousand agents on this machine, and measures it. The
// agents are real, their kernels and programs are not; see internal/testkit/fleet. Each of three managers
// and one of the workers has a process of its own, and the others share some.
//
//	go run ./internal/tools/fleet -nodes 1000 -services 10000
//
// It prints Markdown, and fails if a virtual IP on any node has wrong backends. It needs root, for
// a network namespace of its own.
package main

import (
	"context"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

// base is the address before the first node's.
var base = netip.MustParseAddr("10.99.0.0")

// options describe a run.
type options struct {
	nodes, services, replicas, perNetwork, published, rack int
	largeAbove, cores                                      int
	idle, hold                                             time.Duration
	dir, profiles                                          string
}

func main() {
	var o options
	flag.IntVar(&o.nodes, "nodes", 1000, "agents")
	flag.IntVar(&o.services, "services", 10000, "services")
	flag.IntVar(&o.replicas, "replicas", 5, "tasks of each service")
	flag.IntVar(&o.perNetwork, "per-network", 10, "services on each network")
	flag.IntVar(&o.published, "published", 0, "networks that have a published port")
	flag.IntVar(&o.rack, "rack", 50, "nodes that are lost at once")
	flag.IntVar(&o.largeAbove, "large-above", 16, "nodes above which the cluster is large; 64 agents that all ping each other would fill a core")
	flag.IntVar(&o.cores, "cores", 16, "cores that each node reports; with fewer, networks spread over more nodes")
	flag.DurationVar(&o.idle, "idle", 30*time.Second, "how long to measure the idle cluster")
	flag.DurationVar(&o.hold, "hold", 0, "how long to keep the cluster after the measurements")
	flag.StringVar(&o.dir, "dir", "", "directory for the agents' files, sockets and logs (default: a temporary one in /dev/shm)")
	flag.StringVar(&o.profiles, "profiles", "", "directory for CPU and heap profiles of each step")
	first, count := flag.Int("first", 0, "internal: run agents from this number on"), flag.Int("count", 0, "internal: run so many agents")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := o.check()
	switch {
	case *first > 0:
		err = serveCrew(ctx, o, *first, *count)
	case err != nil:
	case os.Getenv("SHOAL_FLEET") == "":
		err = inside(ctx)
	default:
		err = measure(ctx, o)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "fleet:", err)
		os.Exit(1)
	}
}

func (o options) check() error {
	if min(o.services, o.replicas, o.perNetwork, o.rack) < 1 || o.nodes <= alone+o.rack {
		return fmt.Errorf("-services, -replicas, -per-network and -rack must be at least 1, and -nodes more than -rack plus %d", alone)
	}
	return nil
}

// inside runs this program again, in a network namespace of its own.
func inside(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.Env = os.Stdout, os.Stderr, append(os.Environ(), "SHOAL_FLEET=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	cmd.WaitDelay = 8 * time.Second
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	return cmd.Run()
}

func say(format string, args ...any) {
	fmt.Fprintf(os.Stderr, time.Now().Format("15:04:05 ")+format+"\n", args...)
}
