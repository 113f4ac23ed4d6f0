package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// place is where a client or a server runs: a network namespace, by name or by path.
type place string

func (p place) path() string {
	if filepath.IsAbs(string(p)) {
		return string(p)
	}
	return "/run/netns/" + string(p)
}

// command runs a program with real-time priority, so that other work on the machine disturbs it
// little.
func (p place) command(args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"--net=" + p.path(), "chrt", "-r", "5"}, args...)...)
}

func (p place) run(args ...string) (string, error) {
	out, err := p.command(args...).Output()
	return string(out), err
}

// way is one way from a client to a server.
type way struct {
	name string
	from place
	to   string
	port int // of HTTP; each way has its own, because connections that one way left (TIME_WAIT) slow the next
}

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
	if _, err := b.on("node1", "shoal", "net", "create", "app"); err != nil {
		return err
	}
	if _, err := b.on("node1", "shoal", "svc", "create", "-q", "--name", "srv", "--network", "app", "--constraint", "node.name==node2",
		"-p", "published=8080,target=83,mode=host", "-p", "published=8081,target=84", "--", filepath.Join(b.bin, "whoami"), "-udp", "", "-tcp", ""); err != nil {
		return err
	}
	if _, err := b.on("node1", "shoal", "run", "-d", "--name", "c1", "--network", "app", "--", "sleep", "3600"); err != nil {
		return err
	}
	vip, err := b.on("node1", "shoal", "svc", "ls", "--filter", "name=srv", "--format", "{{.VirtualIP}}")
	if err != nil {
		return err
	}
	addr, err := b.address("srv")
	if err != nil {
		return err
	}
	node1, node2, outside := b.ns("node1"), b.ns("node2"), b.ns("underlay")
	client, err := b.taskNS("node1-task-c1-")
	if err != nil {
		return err
	}
	server, err := b.taskNS("node2-task-srv.1.")
	if err != nil {
		return err
	}
	servers := []place{node2, server}
	between := []way{{"underlay", node1, "172.30.0.2", 81}, {"direct", client, addr, 81}, {"VIP", client, strings.TrimSpace(vip), 82}}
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
		servers = append(servers, b.ns("bridged2"), b.ns("bare2"), s.server)
		between = append(between, way{"VXLAN alone", b.ns("bare1"), "10.98.0.2", 81}, way{"VXLAN and a bridge", b.ns("bridged1"), "10.99.0.2", 81},
			way{"Docker " + s.version, s.client, swarmServer, 81})
	}
	for _, p := range servers {
		args := []string{"iperf3 -s >/dev/null &"}
		for port := 81; port <= 84; port++ {
			args = append(args, fmt.Sprintf("%s/whoami -udp '' -tcp '' -http :%d &", b.bin, port))
		}
		end, err := serve(p.command("sh", "-c", strings.Join(append(args, "wait"), " ")))
		if err != nil {
			return err
		}
		defer end()
	}

	published := []way{{"host mode", outside, "172.30.0.2", 8080}, {"at another node", outside, "172.30.0.1", 8081}}
	if b.compare {
		published = append(published, way{"host mode behind a router", outside, routedNode, 8080})
	}
	rows := []struct {
		name string
		get  func(way) (float64, error)
		ways []way
	}{
		{"1 TCP stream, Gbit/s", func(w way) (float64, error) { return w.bulk(1) }, between},
		{"8 TCP streams, Gbit/s", func(w way) (float64, error) { return w.bulk(8) }, between},
		{"new connections/s", way.connections, between},
		{"published port", way.connections, published},
	}
	for _, w := range slices.Concat(between, published) { // until each server listens
		for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
			if _, err := w.connections(); err == nil {
				break
			} else if time.Since(start) > 20*time.Second {
				return fmt.Errorf("%s: %w", w.name, err)
			}
		}
	}
	got := make([]map[string][]float64, len(rows))
	for r := range b.rounds {
		for i, row := range rows {
			if got[i] == nil {
				got[i] = map[string][]float64{}
			}
			for j := range row.ways {
				w := row.ways[(r+j)%len(row.ways)] // none is always first
				x, err := row.get(w)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", w.name, row.name, err)
				}
				say("round %d: %s, %s: %.5g", r+1, row.name, w.name, x)
				got[i][w.name] = append(got[i][w.name], x)
				time.Sleep(100 * time.Millisecond) // others' turn
			}
		}
	}
	fmt.Printf("| --fast-path %s | %s | ratio | %s | ratio | %s | ratio |\n|---|---|---|---|---|---|---|\n", b.fastPath, rows[0].name, rows[1].name, rows[2].name)
	for _, w := range between {
		fmt.Println(tableRow(w.name, between[0].name, got[:3]))
	}
	fmt.Printf("\n| published port | connections/s | ratio |\n|---|---|---|\n")
	for _, w := range published {
		fmt.Println(tableRow(w.name, published[0].name, got[3:]))
	}
	fmt.Println()
	return nil
}

// tableRow has a way's median in each measurement, and its ratio to the way that it is compared with.
func tableRow(name, base string, got []map[string][]float64) string {
	row := "| " + name + " |"
	if name == "VIP" {
		row, base = "| VIP (ratio to direct) |", "direct"
	}
	for _, g := range got {
		m, decimals, to := median(g[name]), 2, ""
		if m >= 100 {
			decimals = 0
		}
		if name != base {
			to = ratio(g[name], g[base])
		}
		row += fmt.Sprintf(" %.*f | %s |", decimals, m, to)
	}
	return row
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

// bulk sends 400 MB, over all streams together.
func (w way) bulk(streams int) (float64, error) {
	out, err := w.from.run("iperf3", "-J", "-c", w.to, "-n", "400M", "-P", strconv.Itoa(streams))
	if err != nil {
		return 0, fmt.Errorf("%w: %s", err, out)
	}
	return received(out)
}

func (w way) connections() (float64, error) {
	// wrk says what it has when it is interrupted; its own time is in whole seconds.
	out, _ := w.from.run("timeout", "-s", "INT", "0.25", "wrk", "-t1", "-c16", "-d9s", "-H", "Connection: close", fmt.Sprintf("http://%s:%d/", w.to, w.port))
	m := wrkRate.FindStringSubmatch(out)
	if m == nil || wrkFailed.MatchString(out) || strings.HasPrefix(m[1], "0.") {
		return 0, fmt.Errorf("no rate in the output of wrk, or failures: %s", out)
	}
	return strconv.ParseFloat(m[1], 64)
}

// ratio is the median of the rounds' ratios, with the range of the middle half.
func ratio(xs, ys []float64) string {
	rs := make([]float64, len(xs))
	for i := range xs {
		rs[i] = xs[i] / ys[i]
	}
	slices.Sort(rs)
	return fmt.Sprintf("%.2f (%.2f to %.2f)", median(rs), rs[len(rs)/4], rs[len(rs)-1-len(rs)/4])
}

// others makes what the overlay is compared with: VXLAN with a bridge between namespaces on node1
// and node2, and VXLAN alone between two more machines on the underlay, which have no rules at all.
// It also makes two machines for Docker, and a router.
func (b *bench) others() error {
	for n := 1; n <= 2; n++ {
		node, ns, bare, wire := b.ns(fmt.Sprintf("node%d", n)), b.ns(fmt.Sprintf("bridged%d", n)), b.ns(fmt.Sprintf("bare%d", n)), b.ns("underlay")
		dock := b.ns(fmt.Sprintf("docker%d", n))
		for _, line := range []string{
			fmt.Sprintf("netns add %s", ns),
			fmt.Sprintf("-n %s link add benchvx type vxlan id 77 dstport 4789 local 172.30.0.%d remote 172.30.0.%d", node, n, 3-n),
			fmt.Sprintf("-n %s link add benchbr type bridge", node),
			fmt.Sprintf("-n %s link add benchport type veth peer name eth0 netns %s", node, ns),
			fmt.Sprintf("-n %s link set benchvx master benchbr up", node),
			fmt.Sprintf("-n %s link set benchport master benchbr up", node),
			fmt.Sprintf("-n %s link set benchbr up", node),
			fmt.Sprintf("-n %s addr add 10.99.0.%d/24 dev eth0", ns, n),
			fmt.Sprintf("-n %s link set eth0 mtu 1450 up", ns),

			fmt.Sprintf("netns add %s", bare),
			fmt.Sprintf("-n %s link add benchbare%d type veth peer name eth0 netns %s", wire, n, bare),
			fmt.Sprintf("-n %s link set benchbare%d master br0 up", wire, n),
			fmt.Sprintf("-n %s addr add 172.30.0.20%d/24 dev eth0", bare, n),
			fmt.Sprintf("-n %s link set eth0 up", bare),
			fmt.Sprintf("-n %s link add benchvx type vxlan id 78 dstport 4789 local 172.30.0.20%d remote 172.30.0.20%d", bare, n, 3-n),
			fmt.Sprintf("-n %s addr add 10.98.0.%d/24 dev benchvx", bare, n),
			fmt.Sprintf("-n %s link set benchvx mtu 1450 up", bare),

			fmt.Sprintf("netns add %s", dock),
			fmt.Sprintf("-n %s link add benchdocker%d type veth peer name eth0 netns %s", wire, n, dock),
			fmt.Sprintf("-n %s link set benchdocker%d master br0 up", wire, n),
			fmt.Sprintf("-n %s addr add 172.30.0.21%d/24 dev eth0", dock, n),
			fmt.Sprintf("-n %s link set eth0 up", dock),
		} {
			if err := ip(line); err != nil {
				return err
			}
		}
	}
	return b.router()
}

// A client outside and node2 have these addresses for each other. Packets between them pass the router.
const routedClient, routedNode = "172.31.0.1", "172.31.0.2"

// router makes a machine on the underlay that only forwards. No entry node can do less.
func (b *bench) router() error {
	ns, wire, node := b.ns("router"), b.ns("underlay"), b.ns("node2")
	for _, line := range []string{
		fmt.Sprintf("netns add %s", ns),
		fmt.Sprintf("-n %s link add benchrouter type veth peer name eth0 netns %s", wire, ns),
		fmt.Sprintf("-n %s link set benchrouter master br0 up", wire),
		fmt.Sprintf("-n %s addr add 172.30.0.220/24 dev eth0", ns),
		fmt.Sprintf("-n %s link set eth0 up", ns),
		fmt.Sprintf("netns exec %s sysctl -q net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0", ns),
		fmt.Sprintf("-n %s route add %s via 172.30.0.254", ns, routedClient),
		fmt.Sprintf("-n %s route add %s via 172.30.0.2", ns, routedNode),
		fmt.Sprintf("-n %s addr add %s/32 dev lo", wire, routedClient),
		fmt.Sprintf("-n %s route add %s via 172.30.0.220 src %s", wire, routedNode, routedClient),
		fmt.Sprintf("-n %s addr add %s/32 dev lo", node, routedNode),
		fmt.Sprintf("-n %s route add %s via 172.30.0.220", node, routedClient),
	} {
		if err := ip(line); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) removeOthers() (err error) {
	for _, name := range []string{"bridged1", "bridged2", "bare1", "bare2", "docker1", "docker2", "router"} {
		if _, serr := os.Stat("/run/netns/" + string(b.ns(name))); serr == nil {
			err = errors.Join(err, ip("netns del "+string(b.ns(name))))
		}
	}
	return err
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
