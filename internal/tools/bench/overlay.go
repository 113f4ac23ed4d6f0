package main

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Columns of the run overlay.
const (
	oneStream   = "1 TCP stream, Gbit/s"
	manyStreams = "8 TCP streams, Gbit/s"
	newConns    = "new connections/s"
	cpuPerGbit  = "CPU for a Gbit, ms"
	usualDelay  = "request, median, µs"
	longDelay   = "request, p99, µs"
	smallUDP    = "small datagrams/s"
)

// floatingAddr is held by the server's node.
const floatingAddr = "172.30.0.100"

// overlay measures how close traffic between nodes comes to that of the nodes themselves. The
// ways take turns with samples of a quarter of a second, and each sample is compared with one
// of the same round.
func (b *bench) overlay() (err error) {
	say("lab up (%s)", b.dataPath)
	defer func() {
		_, derr := b.shoal("lab", "down", "--name", b.lab)
		err = errors.Join(err, derr)
	}()
	if _, err := b.shoal("lab", "up", "--name", b.lab, "--nodes", "2", "--no-containers", "--data-path", b.dataPath, "--agent-arg=--fast-path="+b.fastPath); err != nil {
		return err
	}
	between, published, err := b.overlayWays()
	if err != nil {
		return err
	}
	if b.compare {
		var s swarm
		defer func() { err = errors.Join(err, s.stop(), b.removeOthers()) }()
		if err := b.others(); err != nil {
			return err
		}
		say("a swarm of two")
		if err := s.start(b); err != nil {
			return err
		}
		between = append(between, way{"VXLAN alone", b.ns("bare1"), b.ns("bare2"), "10.98.0.2", 81}, way{"Docker", s.client, s.server, swarmServer, 81})
		if b.more {
			between = append(between, way{"VXLAN and a bridge", b.ns("bridged1"), b.ns("bridged2"), "10.99.0.2", 81})
		}
		published = append(published, way{"host mode behind a router", published[0].from, published[0].at, routedNode, 8080})
		defer func() {
			if b.more {
				fmt.Printf("Docker's version: %s.\n\n", s.version)
			}
		}()
	}
	end, err := b.serveAll(slices.Concat(between, published))
	defer end()
	if err != nil {
		return err
	}

	probes := []probe{
		{[]string{oneStream, cpuPerGbit}, func(w way) ([]float64, error) { return w.bulk(1, 400) }},
		{[]string{manyStreams}, func(w way) ([]float64, error) { return w.bulk(8, 400) }},
		{[]string{newConns}, way.connections},
	}
	if b.more {
		probes = append(probes, probe{[]string{usualDelay, longDelay}, way.latency}, probe{[]string{smallUDP}, way.datagrams})
	}
	got := samples{}
	for r := range b.rounds {
		if err := errors.Join(got.round(r, between, probes...), got.round(r, published, probe{[]string{newConns}, way.connections})); err != nil {
			return err
		}
	}
	title, pairs := "--fast-path "+b.fastPath, [][2]string{{"direct", "VXLAN alone"}, {"direct", "Docker"}}
	fmt.Println(got.table(title, between, pairs, oneStream, manyStreams, newConns))
	if b.more {
		fmt.Println(got.table(title, between, pairs, cpuPerGbit, usualDelay, longDelay, smallUDP))
	}
	fmt.Println(got.table("published port", published, [][2]string{{"at another node", "host mode behind a router"}}, newConns))
	if !b.compare {
		return nil
	}
	return b.floating(published[0])
}

// floating compares a port at a floating address with one in host mode. It comes last, because a floating
// address adds rules to each node.
func (b *bench) floating(hostMode way) error {
	for _, line := range []string{"address create public " + floatingAddr, "address move public node2"} {
		if _, err := b.on("node1", strings.Fields("shoal "+line)...); err != nil {
			return err
		}
	}
	ways, got := []way{hostMode, {"at a floating address", hostMode.from, hostMode.at, floatingAddr, 8082}}, samples{}
	for r := range b.rounds {
		if err := got.round(r, ways, probe{[]string{newConns}, way.connections}); err != nil {
			return err
		}
	}
	fmt.Println(got.table("published port of the holder", ways, nil, newConns))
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

// overlayWays makes Shoal's ways: between tasks, and from outside to published ports.
func (b *bench) overlayWays() (between, published []way, err error) {
	app, err := b.pair("direct", "--subnet 10.96.0.0/24 --subnet fd96::/64",
		"-p published=8080,target=83,mode=host -p 8081:84 -p 8082:80")
	if err != nil {
		return nil, nil, err
	}
	vips, err := b.on("node1", "shoal", "svc", "ls", "--filter", "name=direct-server", "--format", "{{.VirtualIP}}")
	if err != nil {
		return nil, nil, err
	}
	vip, _, _ := strings.Cut(strings.TrimSpace(vips), ",")
	client, server, outside := app[0].from, app[0].at, b.ns("underlay")
	between = []way{{"underlay", b.ns("node1"), b.ns("node2"), "172.30.0.2", 81}, app[0], {"VIP", client, server, vip, 82}}
	if b.more {
		ruled, err := b.pair("ruled", "", "--allow-from ruled-client")
		if err != nil {
			return nil, nil, err
		}
		app[1].name, ruled[0].name = "IPv6", "with rules"
		between = append(between, app[1], ruled[0])
	}
	return between, []way{{"host mode", outside, server, "172.30.0.2", 8080}, {"at another node", outside, server, "172.30.0.1", 8081}}, nil
}

// serveAll starts the servers of ways, and waits until each answers. Call end also if it fails.
func (b *bench) serveAll(ways []way) (end func(), err error) {
	ends := map[place]func(){}
	end = func() {
		for _, e := range ends {
			e()
		}
	}
	script := "iperf3 -s >/dev/null &"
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
