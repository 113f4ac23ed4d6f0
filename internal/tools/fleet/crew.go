package main

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/testkit/fleet"
)

// order tells a crew, a process with some agents, what to do. The answer always has the state of
// its nodes.
type order struct {
	Init     bool
	Collect  bool            // its garbage
	Join     string          // token
	Profile  string          // end the profile that runs, and begin one with this path
	Backends map[string]bool // names of the nodes whose backends are wanted
}

type answer struct {
	Err   string
	Nodes map[string]nodeState // by name
}

type nodeState struct {
	Heard    fleet.Heard
	Backends map[netip.Addr][]netip.Addr // by virtual IP
	Changed  time.Time                   // of Backends
}

// crew is the state of such a process.
type crew struct {
	*fleet.Fleet
	profile *os.File
}

// serveCrew runs some agents, and takes orders on standard input.
func serveCrew(ctx context.Context, o options, first, count int) error {
	level := slog.LevelWarn
	if count == 1 {
		level = slog.LevelInfo
	} else {
		useHugePages(count * agentHeap)
	}
	logs, err := os.Create(filepath.Join(o.dir, fmt.Sprintf("log-%d", first)))
	if err != nil {
		return err
	}
	defer logs.Close()
	f, err := fleet.Start(ctx, base, first, count, fleet.Config{Dir: o.dir, LargeAbove: o.largeAbove, CPUs: o.cores, Calm: count > 1, Log: slog.New(slog.NewTextHandler(logs, &slog.HandlerOptions{Level: level}))})
	if err != nil {
		return err
	}
	c := &crew{Fleet: f}
	for in, out := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout); err == nil; {
		var next order
		if err = in.Decode(&next); err == nil {
			err = out.Encode(c.do(ctx, next))
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return errors.Join(err, f.Stop())
}

// agentHeap is about the heap of an agent with 50 tasks, in bytes.
const agentHeap = 14 << 20

// useHugePages reserves heap, and asks for huge pages there. Hundreds of agents that take turns miss
// the TLB all the time, which an agent with a machine of its own doesn't.
func useHugePages(size int) {
	_ = unix.Madvise(make([]byte, size), unix.MADV_HUGEPAGE) // it only gets slower without
	runtime.GC()
}

func (c *crew) do(ctx context.Context, o order) answer {
	var err error
	switch {
	case o.Init:
		err = c.Nodes[0].Init(ctx)
	case o.Join != "":
		err = each(len(c.Nodes), 8, func(i int) error { return c.Nodes[i].Join(ctx, fleet.At(base, 1), o.Join) })
	case o.Collect:
		runtime.GC()
	case o.Profile != "":
		err = c.nextProfile(o.Profile)
	}
	a := answer{Nodes: map[string]nodeState{}}
	for _, n := range c.Nodes {
		s := nodeState{Heard: n.Heard()}
		if o.Backends[n.Name] && err == nil {
			s.Backends, s.Changed, err = n.Backends(ctx)
		}
		a.Nodes[n.Name] = s
	}
	if err != nil {
		a.Err = err.Error()
	}
	return a
}

func (c *crew) nextProfile(path string) error {
	if c.profile != nil {
		pprof.StopCPUProfile()
		c.profile.Close()
	}
	heap, err := os.Create(path + ".heap")
	if err != nil {
		return err
	}
	if err := errors.Join(pprof.WriteHeapProfile(heap), heap.Close()); err != nil {
		return err
	}
	if c.profile, err = os.Create(path + ".cpu"); err != nil {
		return err
	}
	return pprof.StartCPUProfile(c.profile)
}

// each calls fn for 0 to n-1, some at a time, until one fails.
func each(n, atOnce int, fn func(i int) error) error {
	g, failed := errgroup.WithContext(context.Background())
	g.SetLimit(atOnce)
	for i := 0; i < n && failed.Err() == nil; i++ {
		g.Go(func() error { return fn(i) })
	}
	return g.Wait()
}
