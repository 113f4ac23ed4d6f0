package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/spec"
)

// Of the services that are there already this many have a replica that runs, which is a
// shim and a program on one of the three nodes; the others have none.
const scaleTasks = 200

// extra is a setting that some more services have beside the plain ones, and the measured service, too.
type extra struct {
	name   string
	count  int
	adjust func(i int, s *shoalv1.ServiceSpec)
	flags  []string // of the measured service
}

// extras are measured with the largest number of services. They are a tenth and a fifth of that.
func extras(services int) []extra {
	return []extra{
		{"with a published port", services / 10, func(i int, s *shoalv1.ServiceSpec) {
			s.Ports = []*shoalv1.Port{{Published: uint32(10000 + i), Target: 80, Protocol: spec.TCP, Mode: spec.PortIngress}}
		}, []string{"-p", "8080:80"}},
		{"with network policy", services / 5, func(i int, s *shoalv1.ServiceSpec) {
			s.AllowFrom = []string{fmt.Sprintf("s%d:80", i)}
		}, []string{"--allow-from", "s0:80"}},
	}
}

// scale measures what one more service costs, and what agents cost that have nothing to
// do, with so many services there. With fewer than three, a node also has to make the network.
func (b *bench) scale(counts []int) (err error) {
	say("lab up (%s)", b.dataPath)
	defer func() {
		_, derr := b.shoal("lab", "down", "--name", b.lab)
		err = errors.Join(err, derr)
	}()
	if _, err := b.shoal("lab", "up", "--encrypt=false", "--name", b.lab, "--nodes", "3", "--data-path", b.dataPath, "--no-containers"); err != nil {
		return err
	}
	if _, err := b.on("node1", "shoal", "net", "create", "--subnet", "10.8.0.0/16", "app"); err != nil {
		return err
	}
	nodes, err := b.nodes()
	if err != nil {
		return err
	}
	var rows []scaleRow
	row := func(name string, flags ...string) error {
		c, err := b.cost(name, nodes, flags)
		rows = append(rows, scaleRow{name, c})
		return err
	}
	api, have := client.New(nodes[0].Socket), 0
	for _, n := range counts {
		if err := b.fill(api, have, n); err != nil {
			return err
		}
		have = max(have, n)
		if err := row(fmt.Sprintf("%d, %d", n, min(n, scaleTasks))); err != nil {
			return err
		}
	}
	for _, x := range extras(have) {
		if err := b.with(api, x, func() error { return row(fmt.Sprintf("and %d %s", x.count, x.name), x.flags...) }); err != nil {
			return err
		}
	}
	printScale(rows)
	return nil
}

type scaleRow struct {
	name string
	cost
}

// printScale prints the table of scale, with ratios to its first row.
func printScale(rows []scaleRow) {
	fmt.Print("| services, tasks | one more, to 1/1 running, s | ratio | its CPU of each agent, s | ratio | " +
		"to its acknowledgement (0 replicas), s | idle agents, % of a core | leader, % | memory of an agent, MB |\n" +
		"|---|---|---|---|---|---|---|---|---|\n")
	for _, r := range rows {
		fmt.Printf("| %s | %.2f | %.2f | %.3f | %.2f | %.2f | %.1f, %.1f | %.1f | %.0f |\n", r.name, r.running,
			r.running/rows[0].running, r.cpu, r.cpu/rows[0].cpu, r.told, r.idle[1], r.idle[2], r.idle[0], r.memory)
	}
	fmt.Println()
}

// with calls fn while the services of an extra exist.
func (b *bench) with(api *client.Client, x extra, fn func() error) error {
	if x.count == 0 {
		return nil
	}
	say("%d services %s", x.count, x.name)
	name := func(i int) string { return fmt.Sprintf("x%d", i) }
	err := several(0, x.count, func(ctx context.Context, i int) error {
		s := b.serviceSpec(name(i), 0)
		x.adjust(i, s)
		_, err := api.CreateService(ctx, s)
		return err
	})
	if err == nil {
		err = fn()
	}
	if err != nil {
		return err
	}
	return several(0, x.count, func(ctx context.Context, i int) error {
		_, err := api.Control.RemoveService(ctx, &shoalv1.RemoveServiceRequest{Ref: name(i)})
		return err
	})
}

// several calls fn for a range of numbers, some at a time.
func several(from, to int, fn func(ctx context.Context, i int) error) error {
	calls, ctx := errgroup.WithContext(context.Background())
	calls.SetLimit(32)
	for i := from; i < to && ctx.Err() == nil; i++ {
		calls.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			return fn(ctx, i)
		})
	}
	return calls.Wait()
}

// nodes are the lab's, the leader (node1, which made the cluster) first.
func (b *bench) nodes() ([]lab.Node, error) {
	l, err := lab.Open(b.lab)
	if err != nil {
		return nil, err
	}
	if nodes := l.Nodes(); len(nodes) == 3 {
		return nodes, nil
	}
	return nil, fmt.Errorf("lab %s has %d agents, want 3", b.lab, len(l.Nodes()))
}

// fill makes services until there are n.
func (b *bench) fill(api *client.Client, have, n int) error {
	if n <= have {
		return nil
	}
	say("services %d to %d", have, n)
	err := several(have, n, func(ctx context.Context, i int) error {
		s := b.serviceSpec(fmt.Sprintf("s%d", i), 0)
		if i < scaleTasks {
			s.Replicas = 1
		}
		_, err := api.CreateService(ctx, s)
		return err
	})
	if err != nil {
		return err
	}
	want := strconv.Itoa(min(n, scaleTasks))
	for end := time.Now().Add(5 * time.Minute); ; time.Sleep(time.Second) {
		out, err := b.on("node1", "shoal", "ps", "-q", "--filter", "state=running")
		if got := len(strings.Fields(out)); err != nil || strconv.Itoa(got) == want {
			return err
		}
		if time.Now().After(end) {
			return fmt.Errorf("of %s tasks not all run after 5 minutes", want)
		}
	}
}

func (b *bench) whoami() []string {
	return []string{filepath.Join(b.bin, "whoami"), "-http", ":80", "-udp", "", "-tcp", ""}
}

func (b *bench) serviceSpec(name string, replicas int32) *shoalv1.ServiceSpec {
	return &shoalv1.ServiceSpec{Name: name, Replicas: replicas, Networks: []*shoalv1.NetworkAttachment{{Network: "app"}},
		Task: &shoalv1.TaskSpec{Command: b.whoami()}}
}

// cost is one row of the run scale. Times are medians in seconds.
type cost struct {
	running, told, cpu float64
	idle               []float64 // percent of a core, by node
	memory             float64   // of the largest idle agent, MB
}

// settleTime is how long it takes until what the last changes brought is over.
func (b *bench) settleTime() time.Duration { return time.Duration(6*b.seconds) * time.Second }

// idleTime is for how long an idle agent is measured.
func (b *bench) idleTime() time.Duration { return time.Duration(15*b.seconds) * time.Second }

func (b *bench) cost(name string, nodes []lab.Node, flags []string) (c cost, err error) {
	var pids []int
	for _, n := range nodes {
		pids = append(pids, n.PID)
	}
	// used returns the CPU time of each agent while fn runs.
	used := func(fn func() error) ([]float64, error) {
		before, err := cpuTimes(pids)
		if err != nil {
			return nil, err
		}
		if err := fn(); err != nil {
			return nil, err
		}
		after, err := cpuTimes(pids)
		for i := range after {
			after[i] -= before[i]
		}
		return after, err
	}
	// As on a node of its own: `lab exec` is a process more.
	create := func(took *[]float64, name, replicas string, flags []string) error {
		start := time.Now()
		_, err := b.shoal(slices.Concat([]string{"--socket", nodes[0].Socket, "svc", "create", "-q", "--name", name,
			"--replicas", replicas, "--network", "app"}, flags, []string{"--"}, b.whoami())...)
		*took = append(*took, time.Since(start).Seconds())
		return err
	}
	// This one runs only when the nodes have caught up with those before.
	if err := create(new([]float64), "first", "1", flags); err != nil {
		return c, err
	}
	if _, err := b.on("node1", "shoal", "svc", "rm", "first"); err != nil {
		return c, err
	}
	time.Sleep(b.settleTime())
	if c.idle, err = used(func() error { time.Sleep(b.idleTime()); return nil }); err != nil {
		return c, err
	}
	for i, pid := range pids {
		c.idle[i] *= 100 / b.idleTime().Seconds()
		c.memory = max(c.memory, float64(rss(pid))/1e6)
	}
	var running, told, cpu []float64
	for r := range 2*b.rounds + 1 {
		say("%s: one more, round %d", name, r+1)
		each, err := used(func() error {
			defer time.Sleep(time.Second)
			return create(&running, "more", "1", flags)
		})
		if err != nil {
			return c, err
		}
		cpu = append(cpu, (each[0]+each[1]+each[2])/3)
		if err := create(&told, "none", "0", nil); err != nil {
			return c, err
		}
		if _, err := b.on("node1", "shoal", "svc", "rm", "more", "none"); err != nil {
			return c, err
		}
		time.Sleep(time.Second)
	}
	c.running, c.told, c.cpu = median(running), median(told), median(cpu)
	return c, nil
}

// cpuTimes are those of processes.
func cpuTimes(pids []int) ([]float64, error) {
	var out []float64
	for _, pid := range pids {
		t, err := cpuTime(pid)
		if err != nil {
			return nil, err
		}
		out = append(out, t)
	}
	return out, nil
}

// rss is the memory of a process that is in RAM, bytes (proc(5): the second field of
// statm, pages).
func rss(pid int) int {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if f := strings.Fields(string(b)); len(f) > 1 {
		pages, _ := strconv.Atoi(f[1])
		return pages * os.Getpagesize()
	}
	return 0
}
