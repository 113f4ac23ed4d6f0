package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	manyNodes  = 200
	idleRelays = 2
	// partners is how many other nodes each one talks to before it is idle.
	partners = 5
	// idleAfter is longer than WireGuard waits before it answers the last packet with a keepalive.
	idleAfter = 12 * time.Second
	// idleFor is a multiple of the time between two pings to a home.
	idleFor = 15 * time.Second
)

// idleGroup is nodes of one kind. Each has some processes, which share a namespace.
type idleGroup struct {
	name  string
	nodes [][]int
}

// idleMeshes measures a small and a large mesh without agents, at the same time.
func (b *bench) idleMeshes(ctx context.Context) (err error) {
	var plain tunnels
	var made []place
	meshes := make([]bareMesh, 2)
	defer func() {
		plain.stop()
		err = errors.Join(err, meshes[0].stop(), meshes[1].stop())
		err = errors.Join(err, inParallel(len(made), func(i int) error { return ip("netns del " + string(made[i])) }))
	}()
	var groups []idleGroup
	for i, count := range []int{3, manyNodes} {
		say("a mesh of %d", count)
		m := &meshes[i]
		// One more machine has the plain tunnel.
		places, err := b.bridged(fmt.Sprint("idle", count), count+1)
		if made = append(made, places...); err != nil {
			return err
		}
		say("its processes")
		m.places = places[1 : 1+count]
		if err := m.start(ctx, bridgedAddr(1), bridgedAddr(2)); err != nil {
			return err
		}
		say("first packets")
		if err := inParallel(count*partners, func(k int) error { return m.knock(ctx, k%count, (k%count+1+k/count)%count) }); err != nil {
			return err
		}
		var pids [][]int
		var peers []tunnelEnd
		for n, pid := range m.pids {
			pids, peers = append(pids, []int{pid}), append(peers, tunnelEnd{at: places[1+count], tunnel: i, host: n + 1, key: newKey()})
		}
		if err := plain.start(b.ownWireGuard(), peers[0], peers[1:]...); err != nil {
			return err
		}
		groups = append(groups, idleGroup{fmt.Sprintf("%d nodes: plain wireguard-go", count), [][]int{{plain.pids[i]}}},
			idleGroup{fmt.Sprintf("%d nodes: a node of the mesh", count), pids[idleRelays:]},
			idleGroup{fmt.Sprintf("%d nodes: a relay", count), pids[:idleRelays]})
	}
	say("idle")
	sleep.For(ctx, idleAfter)
	return idleTable(ctx, "idle, without agents", groups)
}

func bridgedAddr(n int) netip.Addr { return netip.AddrFrom4([4]byte{172, 30, 0, byte(n)}) }

// bridged makes a namespace with a bridge, and some on that bridge. It returns those that exist, also if it fails.
func (b *bench) bridged(name string, count int) (made []place, _ error) {
	wire := b.ns(name)
	for n := range count + 1 {
		at := b.ns(fmt.Sprint(name, "-", n))
		script := fmt.Sprintf(`ip -n %[1]s link add p%[2]d up master br0 type veth peer name eth0 netns %[3]s
			printf 'addr add %[4]s/24 dev eth0\nlink set eth0 up\nlink set lo up\n' | ip -batch -`, wire, n, at, bridgedAddr(n))
		if n == 0 {
			at, script = wire, "ip link add br0 up type bridge"
		}
		if err := ip("netns add " + string(at)); err != nil {
			return made, err
		}
		made = append(made, at)
		if out, err := at.plain("sh", "-ec", "echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6\n"+script).CombinedOutput(); err != nil {
			return made, fmt.Errorf("connect %s: %w: %s", at, err, out)
		}
	}
	return made, nil
}

// idleTable watches the groups for a while, and prints the means of their nodes.
func idleTable(ctx context.Context, title string, groups []idleGroup) error {
	type counters struct {
		packets, cpu float64
		at           time.Time
	}
	read := func() (all []counters, err error) {
		for _, g := range groups {
			c := counters{at: time.Now()}
			for _, pids := range g.nodes {
				sent, serr := sentPackets(pids[0])
				times, terr := cpuTimes(pids)
				c.packets, err = c.packets+sent, errors.Join(err, serr, terr)
				for _, t := range times {
					c.cpu += t
				}
			}
			all = append(all, c)
		}
		return all, err
	}
	before, berr := read()
	sleep.For(ctx, idleFor)
	after, err := read()
	if err = errors.Join(berr, err, ctx.Err()); err != nil {
		return err
	}
	fmt.Printf("| %s | packets/s | CPU, %% of a core | own memory, MB |\n|---|---|---|---|\n", title)
	for i, g := range groups {
		var own float64
		for _, pids := range g.nodes {
			for _, pid := range pids {
				own += memory(pid, "RssAnon") / float64(len(g.nodes))
			}
		}
		per := after[i].at.Sub(before[i].at).Seconds() * float64(len(g.nodes))
		fmt.Printf("| %s | %.1f | %.2f | %.0f |\n", g.name, (after[i].packets-before[i].packets)/per, 100*(after[i].cpu-before[i].cpu)/per, own)
	}
	fmt.Println()
	return nil
}

// sentPackets returns how many packets have left eth0 in a process's namespace.
func sentPackets(pid int) (float64, error) {
	const column = 10 // of proc(5)'s net/dev
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", pid))
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > column && f[0] == "eth0:" {
			return strconv.ParseFloat(f[column], 64)
		}
	}
	return 0, errors.Join(err, fmt.Errorf("process %d has no device eth0", pid))
}

// memory returns a size from a process's status in MB, or 0 if the process has ended.
func memory(pid int, field string) float64 {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	m := regexp.MustCompile(field + `:\s+(\d+) kB`).FindSubmatch(text)
	if m == nil {
		return 0
	}
	kib, _ := strconv.ParseFloat(string(m[1]), 64) // digits
	return kib * 1024 / 1e6
}
