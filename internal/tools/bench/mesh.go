package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	meshprocess "github.com/shoalnet/shoal/internal/feature/mesh/process"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/spec"
)

// Columns of the mesh's traffic, beside oneStream and usualDelay.
const tunnelCPU = "CPU of the tunnels, s/GB"

// streamSize is the MiB of one sample.
const streamSize = 100

// returnTime is longer than the mesh keeps its buffers after a stream.
const returnTime = 23 * time.Second

// mesh measures some parts of the mesh beside plain tunnels.
func (b *bench) mesh(parts []string) error {
	// The mesh's processes outlive their parent, so an interrupt must not skip their removal.
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	all := map[string]func(context.Context) error{
		"traffic": b.meshTraffic, "pairs": b.newPairs, "idle": b.idleMeshes, "kernel": b.kernelMesh,
	}
	for _, part := range parts {
		if all[part] == nil {
			return fmt.Errorf("-mesh %s: use traffic, pairs, idle or kernel", part)
		}
		if err := all[part](ctx); err != nil {
			return fmt.Errorf("%s: %w", part, err)
		}
	}
	return nil
}

// meshLab starts a lab with the binary that is measured.
func (b *bench) meshLab(ctx context.Context, o lab.Options) (*lab.Lab, error) {
	o.Binary, o.DataPath = filepath.Join(b.bin, "shoal"), b.dataPath
	o.AgentArgs = append(o.AgentArgs, "--wireguard", "userspace")
	say("lab up (%s)", o.Name)
	return lab.Up(ctx, o)
}

// meshTraffic measures the ways from node3, node4 and node5 to node2. Only node3 has a direct one.
func (b *bench) meshTraffic(ctx context.Context) (err error) {
	l, err := b.meshLab(ctx, lab.Options{Name: b.lab, Nodes: 5, Managers: 1, Mesh: true})
	if err != nil {
		return err
	}
	var plain tunnels
	defer func() {
		plain.stop()
		err = errors.Join(err, l.Down(context.WithoutCancel(ctx)))
	}()
	if err := l.Partition([]string{"node2"}, []string{"node4", "node5"}); err != nil {
		return err
	}
	if _, err := l.Run(ctx, "node5", "nft", "add table inet bench; add chain inet bench out { type filter hook postrouting priority 0; }; "+
		"add rule inet bench out oifname eth0 meta l4proto udp drop"); err != nil {
		return err
	}
	nodes, tasks, err := b.plainWays(&plain, l)
	if err != nil {
		return err
	}
	kinds := []struct{ client, name, kind string }{{"node3", "direct", "lan"}, {"node4", "relayed", "relay"}, {"node5", "relayed by TCP", "relay-tcp"}}
	server, addr, err := b.sleeper("node2")
	if err != nil {
		return err
	}
	for _, k := range kinds {
		client, _, err := b.sleeper(k.client)
		if err != nil {
			return err
		}
		nodes = append(nodes, way{"mesh, " + k.name, b.ns(k.client), b.ns("node2"), spec.MeshAddr(2).String(), 81})
		tasks = append(tasks, way{"overlay, " + k.name, client, server, addr, 81})
	}
	all := slices.Concat(nodes, tasks)
	end, err := b.serveAll(all)
	defer end()
	if err != nil {
		return err
	}
	checkKinds := func() (err error) {
		for _, k := range kinds {
			err = errors.Join(err, eventually(ctx, func() error { return b.hasWay(k.client, "node2", k.kind) }))
		}
		return err
	}
	if err := checkKinds(); err != nil {
		return err
	}
	carriers, err := meshprocess.PIDs(l.Dir)
	if err != nil {
		return err
	}
	for _, pid := range slices.Concat(carriers, plain.pids) {
		if out, err := exec.Command("chrt", "-a", "-r", "-p", "5", strconv.Itoa(pid)).CombinedOutput(); err != nil {
			return fmt.Errorf("give process %d real-time priority: %w: %s", pid, err, out)
		}
	}
	stream := func(w way) ([]float64, error) {
		if strings.HasPrefix(w.to, plainRange) {
			return w.costlyBulk(plain.pids)
		}
		return w.costlyBulk(carriers)
	}
	got := samples{}
	for r := range b.rounds {
		err := got.round(r, all, probe{[]string{oneStream, tunnelCPU}, stream}, probe{[]string{usualDelay}, way.latency})
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
	}
	if err := checkKinds(); err != nil {
		return err
	}
	fmt.Println(got.table("between nodes", nodes, oneStream, tunnelCPU, usualDelay))
	fmt.Println(got.table("on an overlay", tasks, oneStream, tunnelCPU, usualDelay))
	sleep.For(ctx, returnTime)
	fmt.Printf("| the largest process, MB | resident at its peak | own memory, %.0f s after the last stream |\n|---|---|---|\n", returnTime.Seconds())
	row := func(name string, pids []int) {
		fmt.Printf("| %s | %.0f | %.0f |\n", name, mostMemory(pids, "VmHWM"), mostMemory(pids, "RssAnon"))
	}
	row(nodes[0].name, plain.pids[:2])
	row("mesh", carriers)
	fmt.Println()
	return ctx.Err()
}

// costlyBulk returns the Gbit/s of a stream, and the CPU seconds of some processes for each GB of it.
func (w way) costlyBulk(pids []int) ([]float64, error) {
	before, err := cpuTimes(pids)
	if err != nil {
		return nil, err
	}
	rate, err := w.bulk(1, streamSize)
	if err != nil {
		return nil, err
	}
	after, err := cpuTimes(pids)
	var used float64
	for i := range after {
		used += after[i] - before[i]
	}
	return append(rate, used/(streamSize<<20)*1e9), err
}

func mostMemory(pids []int, field string) (most float64) {
	for _, pid := range pids {
		most = max(most, memory(pid, field))
	}
	return most
}

// sleeper runs a task on a node's default network, and returns its namespace and address.
func (b *bench) sleeper(node string) (place, string, error) {
	name := "on-" + node
	if _, err := b.on("node1", "shoal", "svc", "create", "-q", "--name", name, "--network", "default",
		"--constraint", "node.name=="+node, "--", "sleep", "1d"); err != nil {
		return "", "", err
	}
	ns, nerr := b.taskNS(node + "-task-" + name)
	tasks, err := b.tasks(name)
	if err = errors.Join(nerr, err); err != nil || len(tasks) != 1 {
		return "", "", fmt.Errorf("service %s: %d tasks run, want 1: %w", name, len(tasks), err)
	}
	return ns, tasks[0].Attachments[0].Addrs[0], nil
}

// hasWay returns an error unless 'node ls' shows a kind of way from one node to another.
func (b *bench) hasWay(from, to, kind string) error {
	out, err := b.on("node1", "shoal", "node", "ls", "-o", "json")
	if err != nil {
		return err
	}
	type shown struct{ Node, Kind string }
	var nodes []struct {
		Name string
		Ways []shown
	}
	if err := json.Unmarshal([]byte(out), &nodes); err != nil {
		return err
	}
	for _, n := range nodes {
		if n.Name == from && !slices.Contains(n.Ways, shown{to, kind}) {
			return fmt.Errorf("%s has the ways %v, want one of the kind %s to %s", from, n.Ways, kind, to)
		}
	}
	return nil
}
