package main

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// Columns of the run overlay.
const (
	oneStream    = "1 TCP stream, Gbit/s"
	manyStreams  = "8 TCP streams, Gbit/s"
	newConns     = "new connections/s"
	usualDelay   = "request, median, µs"
	download     = "a download, Gbit/s"
	closedStream = "1 TCP stream with the port of plain TCP closed, Gbit/s"
	smallUDP     = "small datagrams/s"
)

// Its ways.
const (
	wayDirect   = "direct"
	wayRuled    = "with network policy"
	wayVIP      = "VIP"
	wayIPv6     = "IPv6"
	wayDocker   = "Docker"
	wayUnderlay = "underlay"
	wayVXLAN    = "VXLAN alone"
	wayOther    = "at another node"
	wayRouted   = "host mode behind a router"
	wayHolder   = "host mode at the holder"
	wayFloating = "at a floating address"
)

// floatingAddr is held by the server's node.
const floatingAddr = "172.30.0.100"

// overlay compares traffic between nodes with Docker's, in one lab for each value of --fast-path, on cards that offload
// no tunnels. The value veth is auto on cards that do. The ways take turns with samples of a second at most, and each sample
// is compared with one of the same round.
func (b *bench) overlay(paths []string) error {
	labs := make([]measured, len(paths))
	for i, path := range paths {
		labs[i] = measured{path: path, samples: samples{}}
		if err := b.overlayLab(&labs[i], i == 0); err != nil {
			return fmt.Errorf("--fast-path %s: %w", path, err)
		}
	}
	fmt.Printf("%s\n%s\n%s\nDocker's version: %s.\n", ratios(toOwn, streamRows, labs), besideDocker(labs), ratios(toPlain, priceRows, labs),
		labs[0].docker)
	return nil
}

// measured is what one lab has given.
type measured struct {
	path, docker string // --fast-path, and Docker's version
	samples
}

// whole reports whether the lab has all ways of Shoal, and not only wayDirect.
func (m measured) whole() bool { return m.path == "auto" || m.path == "6.1" }

// overlayLab measures one lab. bounds adds what VXLAN can do without tasks.
func (b *bench) overlayLab(m *measured, bounds bool) (err error) {
	say("lab up (%s, --fast-path %s)", b.dataPath, m.path)
	var s swarm
	defer func() {
		err = errors.Join(err, s.stop(), b.removeOthers())
		_, derr := b.shoal("lab", "down", "--name", b.lab)
		err = errors.Join(err, derr)
	}()
	path := m.path
	if b.cards = lab.CardsCloud; path == lab.CardsVeth {
		path, b.cards = "auto", lab.CardsVeth
	}
	if _, err := b.shoal("lab", "up", "--encrypt=false", "--name", b.lab, "--nodes", "2", "--no-containers", "--data-path", b.dataPath, "--cards", b.cards,
		"--agent-arg=--fast-path="+path); err != nil {
		return err
	}
	between, short, err := b.overlayWays(m.whole())
	if err == nil {
		err = b.others()
	}
	if err == nil {
		say("a swarm of two")
		err = s.start(b)
	}
	if err != nil {
		return err
	}
	m.docker, between = s.version, append(between, way{wayDocker, s.client, s.server, swarmServer, 81})
	if bounds || m.whole() {
		between = append(between, way{wayUnderlay, b.ns("node1"), b.ns("node2"), "172.30.0.2", 81})
	}
	if bounds {
		between = append(between, way{wayVXLAN, b.ns("bare1"), b.ns("bare2"), "10.98.0.2", 81})
	}
	all := slices.Concat(between, short)
	end, err := b.serveAll(all)
	defer end()
	if err != nil {
		return err
	}
	for r := range b.rounds {
		err := m.round(r, between,
			probe{[]string{oneStream}, func(w way) ([]float64, error) { return w.stream() }},
			probe{[]string{manyStreams}, func(w way) ([]float64, error) { return w.stream("-P", "8") }},
			probe{[]string{usualDelay}, way.latency}, probe{[]string{smallUDP}, way.datagrams})
		if err = errors.Join(err, m.round(r, all, probe{[]string{newConns}, way.connections})); err != nil {
			return err
		}
	}
	if !m.whole() {
		return nil
	}
	docker := between[slices.IndexFunc(between, func(w way) bool { return w.name == wayDocker })]
	if err := b.streams(m.samples, between[0], docker); err != nil {
		return err
	}
	return b.floating(m.samples, between[0].at)
}

// streams measures downloads through published ports, and then a stream between tasks that has to stay in the tunnel.
func (b *bench) streams(got samples, direct, docker way) (err error) {
	outside := b.ns("underlay")
	ports := []way{{wayOther, outside, direct.at, "172.30.0.1", 8091}, {wayRouted, outside, direct.at, routedNode, 8090}}
	fetch := probe{[]string{download}, func(w way) ([]float64, error) { return w.stream("-R", "-p", strconv.Itoa(w.port)) }}
	for r := 0; r < b.rounds && err == nil; r++ {
		err = got.round(r, ports, fetch)
	}
	if err == nil {
		_, err = outside.run("nft", "table bridge closed { chain forward { type filter hook forward priority 0; tcp dport 4789 drop; }; }")
	}
	for r := 0; r < b.rounds && err == nil; r++ {
		err = got.round(r, []way{direct, docker}, probe{[]string{closedStream}, func(w way) ([]float64, error) { return w.stream() }})
	}
	if err == nil {
		_, err = outside.run("nft", "delete table bridge closed")
	}
	return err
}

// floating compares a port at a floating address with one in host mode. It comes last, because a floating
// address adds rules to each node.
func (b *bench) floating(got samples, server place) error {
	for _, line := range []string{"address create public " + floatingAddr, "address move public node2"} {
		if _, err := b.on("node1", strings.Fields("shoal "+line)...); err != nil {
			return err
		}
	}
	outside := b.ns("underlay")
	ways := []way{{wayHolder, outside, server, "172.30.0.2", 8080}, {wayFloating, outside, server, floatingAddr, 8082}}
	for r := range b.rounds {
		if err := got.round(r, ways, probe{[]string{newConns}, way.connections}); err != nil {
			return err
		}
	}
	return nil
}

// pair makes a network with a client on node1 and a server on node2. It returns the way between them by each
// of the server's addresses.
func (b *bench) pair(network, networkFlags, serverFlags string) (ways []way, err error) {
	client, server := network+"-client", network+"-server"
	for _, line := range []string{
		"net create " + networkFlags + " " + network,
		fmt.Sprintf("svc create -q --name %s --network %s --constraint node.name==node1 -- sleep 1d", client, network),
		fmt.Sprintf("svc create -q --name %s --network %s --constraint node.name==node2 %s -- sleep 1d", server, network, serverFlags),
	} {
		if _, err := b.on("node1", strings.Fields("shoal "+line)...); err != nil {
			return nil, err
		}
	}
	from, ferr := b.taskNS("node1-task-" + client)
	at, aerr := b.taskNS("node2-task-" + server)
	tasks, err := b.tasks(server)
	if err = errors.Join(ferr, aerr, err); err != nil || len(tasks) != 1 {
		return nil, fmt.Errorf("network %s: %d servers, want 1: %w", network, len(tasks), err)
	}
	for _, addr := range tasks[0].Attachments[0].Addrs {
		if strings.Contains(addr, ":") {
			addr = "[" + addr + "]"
		}
		ways = append(ways, way{network, from, at, addr, 81})
	}
	return ways, nil
}

// overlayWays makes Shoal's ways. Of the short ones, only new connections are measured.
func (b *bench) overlayWays(whole bool) (between, short []way, err error) {
	app, err := b.pair(wayDirect, "--subnet 10.96.0.0/24 --subnet fd96::/64",
		"-p published=8080,target=83,mode=host -p 8081:84 -p 8082:80 -p published=8090,mode=host,target="+streamPort+" -p 8091:"+streamPort)
	if err != nil {
		return nil, nil, err
	}
	if !whole {
		return app[:1], nil, nil
	}
	vips, err := b.on("node1", "shoal", "svc", "ls", "--filter", "name=direct-server", "--format", "{{.VirtualIP}}")
	if err != nil {
		return nil, nil, err
	}
	ruled, err := b.pair("ruled", "", "--allow-from ruled-client")
	if err != nil {
		return nil, nil, err
	}
	vip, _, _ := strings.Cut(strings.TrimSpace(vips), ",")
	client, server, outside := app[0].from, app[0].at, b.ns("underlay")
	app[1].name, ruled[0].name = wayIPv6, wayRuled
	return []way{app[0], ruled[0]}, []way{app[1], {wayVIP, client, server, vip, 82},
		{wayOther, outside, server, "172.30.0.1", 8081}, {wayRouted, outside, server, routedNode, 8080}}, nil
}

// serveAll starts the servers of ways, and waits until each answers. Call end also if it fails.
func (b *bench) serveAll(ways []way) (end func(), err error) {
	ends := map[place]func(){}
	end = func() {
		for _, e := range ends {
			e()
		}
	}
	script := "iperf3 -s >/dev/null & chrt -o 0 iperf3 -s -p " + streamPort + " >/dev/null &"
	for port := 80; port <= 84; port++ {
		script += fmt.Sprintf(" %s/whoami -udp '' -tcp '' -http :%d &", b.bin, port)
	}
	for _, w := range ways {
		if ends[w.at] != nil {
			continue
		}
		e, err := serve(w.at.command("sh", "-c", script+" wait"))
		if err != nil {
			return end, err
		}
		ends[w.at] = e
	}
	for _, w := range ways {
		for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
			if _, err := w.from.run("curl", "-sf", "-m", "5", fmt.Sprintf("http://%s:%d/", w.to, w.port)); err == nil {
				break
			} else if time.Since(start) > time.Minute {
				return end, fmt.Errorf("%s: no answer: %w", w.name, err)
			}
		}
	}
	return end, nil
}

func (b *bench) ns(name string) place { return place("shoal-" + b.lab + "-" + name) }

// taskNS finds a task's namespace by the beginning of its name.
func (b *bench) taskNS(prefix string) (place, error) {
	found, err := filepath.Glob("/run/netns/" + string(b.ns(prefix)) + "*")
	if err != nil || len(found) != 1 {
		return "", fmt.Errorf("namespaces that begin with %s: found %d, want 1: %w", b.ns(prefix), len(found), err)
	}
	return place(filepath.Base(found[0])), nil
}

func ip(line string) error {
	if out, err := exec.Command("ip", strings.Fields(line)...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", line, err, out)
	}
	return nil
}

// serve starts a command, and returns what ends it with all its children.
func serve(cmd *exec.Cmd) (end func(), err error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	}, nil
}
