package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/proc"
	"github.com/shoalnet/shoal/internal/lab"
)

// writerPair is a process and a container that are single writers. Each adds its task's ID to its service's file
// every 20 ms, and ignores its stop signal.
type writerPair struct {
	site
	dir string
}

var writerServices = []string{"plain", "boxed"}

// turns returns the tasks that have written to a service's file, in their order. It fails if two have overlapped.
func (w writerPair) turns(service string) []string {
	w.Helper()
	b, err := os.ReadFile(filepath.Join(w.dir, service))
	if err != nil && !os.IsNotExist(err) {
		w.Fatal(err)
	}
	ids := slices.Compact(strings.Fields(string(b[:strings.LastIndexByte(string(b), '\n')+1])))
	if len(slices.Compact(slices.Sorted(slices.Values(ids)))) != len(ids) {
		w.Fatalf("two tasks of %s have written at once: %s", service, ids[:min(len(ids), 12)])
	}
	return ids
}

// await waits until each service has had so many writers.
func (w writerPair) await(n int) {
	w.Helper()
	w.eventually(slow(time.Minute), func() error {
		for _, service := range writerServices {
			if ids := w.turns(service); len(ids) != n {
				return fmt.Errorf("%s has had the writers %s, want %d", service, ids, n)
			}
		}
		return nil
	})
	time.Sleep(time.Second) // for an old one to write, if it can
	for _, service := range writerServices {
		w.turns(service)
	}
}

// only has new tasks go to one node.
func (w writerPair) only(node string) {
	w.Helper()
	for _, n := range w.Nodes() {
		w.ok("node3", "shoal node update --availability %s %s", map[bool]string{true: "active", false: "pause"}[n.Name == node], n.Name)
	}
}

// ready waits until all nodes are ready, and no old task is left.
func (w writerPair) ready(via string) {
	w.Helper()
	w.eventually(slow(time.Minute), func() error {
		nodes, tasks := w.on(via, "shoal", "node", "ls"), w.on(via, "shoal", "ps", "-q")
		if strings.Count(strings.ToLower(nodes.out), " ready ") != len(w.Nodes()) || len(strings.Fields(tasks.out)) != 2 {
			return fmt.Errorf("%s%s\n%s", nodes.out, nodes.err, tasks.out)
		}
		return nil
	})
}

// leader returns the name of the node that leads.
func (w writerPair) leader() string {
	w.Helper()
	var nodes []struct {
		Name   string
		Leader bool
	}
	w.must(json.Unmarshal([]byte(w.ok("node3", "shoal node ls -o json")), &nodes))
	for _, n := range nodes {
		if n.Leader {
			return n.Name
		}
	}
	w.Fatalf("no node leads: %v", nodes)
	return ""
}

func (w writerPair) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// signal signals a node's agent, and with shims its tasks' shims.
func (w writerPair) signal(node string, sig syscall.Signal, shims bool) {
	w.Helper()
	n := w.Nodes()[slices.IndexFunc(w.Nodes(), func(n lab.Node) bool { return n.Name == node })]
	if sig == syscall.SIGKILL {
		w.must(w.KillAgent(node))
	} else {
		w.must(syscall.Kill(n.PID, sig))
	}
	pids, err := proc.PIDs()
	w.must(err)
	for _, pid := range pids {
		if args := proc.Args(pid); shims && slices.Contains(args, "task-shim") && strings.Contains(strings.Join(args, " "), n.Dir+"/") {
			w.must(syscall.Kill(pid, sig))
		}
	}
}

// TestSingleWriter: whatever takes a replica's node from the managers, its writes end before those of its replacement.
func TestSingleWriter(t *testing.T) {
	long(t)
	busybox := needContainers(t)
	dir := t.TempDir() // before the lab, so that it is removed after the writers
	w := writerPair{own(t, "writer", lab.Options{Nodes: 4, Managers: 3, Containers: true}), dir}
	image := build(t, "amd64", map[string]string{"bin/busybox": busybox, "bin/sh": busybox}, nil).archive(t, "sh:1")
	w.ok("node1", "shoal image load --all-nodes -i %s", image)
	at, next := "node1", "node2"
	w.only("node4")
	const create = "shoal svc create --single-writer --writer-lease 10s --stop-grace-period 1s --env ID={{.Task.ID}} --name"
	const loop = `-c 'trap "" TERM; while :; do echo $ID >> %s; %s sleep 0.02; done'`
	w.ok(at, create+" plain -- sh "+loop, w.dir+"/plain", busybox)
	w.ok(at, create+" boxed --mount type=bind,source=%s,target=/data sh:1 sh "+loop, w.dir, "/data/boxed", "busybox")
	w.await(1)

	t.Log("the replicas are on a worker, and the leader freezes")
	frozen := w.leader()
	w.signal(frozen, syscall.SIGSTOP, false)
	time.Sleep(13 * time.Second) // longer than the lease
	w.signal(frozen, syscall.SIGCONT, false)
	w.ready(next)
	w.await(1)

	t.Log("the worker is drained, and the agent of their new node restarts")
	w.only(at)
	w.ok(at, "shoal node update --availability drain node4")
	w.await(2)
	w.must(w.KillAgent(at))
	w.must(w.Start(t.Context(), at))
	time.Sleep(13 * time.Second)
	w.await(2)
	w.ready(next)

	restart := func() { w.must(w.Start(t.Context(), at)) }
	writers := 2
	for _, c := range []struct {
		name        string
		fault, mend func()
	}{
		{"cut off", func() { w.must(w.Link(at, false)) }, func() { w.must(w.Link(at, true)) }},
		{"agent killed", func() { w.signal(at, syscall.SIGKILL, false) }, restart},
		{"agent stopped", func() { w.signal(at, syscall.SIGSTOP, false) }, func() { w.signal(at, syscall.SIGCONT, false) }},
		{"agent and shims killed", func() { w.signal(at, syscall.SIGKILL, true) }, restart},
		{"agent and shims stopped", func() { w.signal(at, syscall.SIGSTOP, true) }, func() { w.signal(at, syscall.SIGCONT, false) }},
		{"power failure", func() { w.must(w.Kill(t.Context(), at)) }, restart},
	} {
		w.only(next)
		began := time.Now()
		c.fault()
		writers++
		w.await(writers)
		t.Logf("%s: the replacements write after %s", c.name, (time.Since(began) - time.Second).Round(100*time.Millisecond))
		c.mend()
		w.ready(next)
		w.await(writers)
		at, next = next, at
	}

	t.Log("the managers lose their majority")
	w.must(w.KillAgent(next))
	w.must(w.KillAgent("node3"))
	w.eventually(slow(time.Minute), func() error {
		before, _ := os.ReadFile(w.dir + "/boxed")
		time.Sleep(time.Second)
		if after, _ := os.ReadFile(w.dir + "/boxed"); len(after) > len(before) {
			return errors.New("the replica runs on")
		}
		return nil
	})
	w.must(w.Start(t.Context(), next))
	w.must(w.Start(t.Context(), "node3"))
	writers++
	w.await(writers)
	for _, service := range writerServices {
		if out := w.ok(at, "shoal svc ps --no-trunc %s", service); !strings.Contains(out, "the lease of this single writer ran out") {
			t.Errorf("svc ps doesn't say why the replica has ended:\n%s", out)
		}
	}

	t.Log("the node is cut off, and removed at once")
	w.ready(at)
	w.only(next)
	w.must(w.Link(at, false))
	w.ok(next, "shoal node rm --force %s", at)
	w.await(writers + 1)
}
