package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/model/distance"
	"github.com/shoalnet/shoal/internal/plane/wireguard"
	"github.com/shoalnet/shoal/internal/testkit/starve"
	"github.com/shoalnet/shoal/internal/testkit/versionstest"
)

var doctorsOK = regexp.MustCompile(`(?m)^ok .*\n`)

// overload is a lab of three nodes, in which a task on the leader node1 sends datagrams to a task on node2.
type overload struct {
	site
	conn     net.Conn
	received *atomic.Int64
	rate     int // datagrams a second
	// doctor on the node witness must name the overload, with the words finding.
	witness, finding string
}

func newOverload(t *testing.T, name string, options lab.Options) overload {
	options.Nodes, options.Managers = 3, 1
	s := own(t, name, options)
	s.ok("node1", "shoal net create app")
	for i, task := range []string{"source", "sink", "bystander"} {
		s.ok("node1", "shoal run -d --name %s --node node%d --network app -- sleep 1d", task, i+1)
	}
	to := netip.AddrPortFrom(netip.MustParseAddr(s.task("sink").Attachments[0].Addrs[0]), 9000)
	var sink *net.UDPConn
	s.must(nl.Do(s.askerIn("node2", "sink", "").netns, func() (err error) {
		sink, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(to))
		return err
	}))
	conn, err := nl.Dial(t.Context(), s.askerIn("node1", "source", "").netns, "udp", to)
	s.must(err)
	o := overload{s, conn, new(atomic.Int64), 20_000, "node1", "the path to node2 is overloaded"}
	var reading sync.WaitGroup
	reading.Go(func() {
		for buf := make([]byte, 2000); ; o.received.Add(1) {
			if _, err := sink.Read(buf); err != nil {
				return
			}
		}
	})
	t.Cleanup(func() {
		_, _ = conn.Close(), sink.Close()
		reading.Wait()
	})
	return o
}

// slowTunnel gives a node's WireGuard in userspace 2 % of a core.
func (o overload) slowTunnel(node int) (lift func()) {
	pids, err := wireguard.PIDs(o.NodeList[node-1].Dir)
	o.must(err)
	undo, err := starve.Limit(append(pids, o.meshPIDs(o.NodeList[node-1].Name)...)[0], 0.02)
	o.must(err)
	return func() { o.must(undo()) }
}

// slowLine gives node1 a line of 1 Mbit/s with a long queue.
func (o overload) slowLine() (lift func()) {
	o.ok("node1", "tc qdisc add dev eth0 root tbf rate 1mbit burst 16k latency 600ms")
	return func() { o.ok("node1", "tc qdisc del dev eth0 root") }
}

// flood sends datagrams until stop is called.
func (o overload) flood(size int) (stop func()) {
	ctx, cancel := context.WithCancel(o.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		for data := make([]byte, size); sleep.For(ctx, 10*time.Millisecond); {
			_ = o.conn.SetWriteDeadline(time.Now().Add(10 * time.Millisecond))
			for range o.rate / 100 {
				_, _ = o.conn.Write(data) // most are meant to be lost
			}
		}
	})
	return func() {
		cancel()
		sending.Wait()
	}
}

// withstands floods a bottleneck for longer than a silent node stays ready. It then lifts the bottleneck.
func (o overload) withstands(what string, size int, lift func()) {
	o.Helper()
	stop := o.flood(size)
	o.staysReady(what, distance.Down)
	before := o.received.Load()
	o.staysReady(what, 3*time.Second)
	if o.received.Load() == before {
		o.Errorf("%s: none of the task's datagrams arrives", what)
	}
	for _, n := range o.NodeList {
		out := doctorsOK.ReplaceAllString(o.on(n.Name, "shoal", "doctor").out, "")
		if strings.Contains(out, "firewall") || n.Name == o.witness && !strings.Contains(out, o.finding) {
			o.Errorf("%s: doctor on %s says:\n%s", what, n.Name, out)
		}
	}
	stop()
	lift()
	o.eventually(slow(15*time.Second), func() error {
		if out := o.ok("node1", "tc qdisc"); strings.Contains(out, "htb") {
			return fmt.Errorf("%s: the limit outlasts the flood:\n%s", what, out)
		}
		return nil
	})
}

func (o overload) staysReady(what string, d time.Duration) {
	o.Helper()
	type node struct {
		Status string
		CutOff any `json:"cut_off"`
	}
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		var nodes []node
		o.must(json.Unmarshal([]byte(o.ok("node1", "shoal node ls -o json")), &nodes))
		if slices.ContainsFunc(nodes, func(n node) bool { return n != node{Status: "ready"} }) {
			o.Errorf("%s: the nodes are %+v", what, nodes)
			return
		}
	}
}

// TestFloodInTheMesh: wherever a task's flood meets a bottleneck, the task loses packets, and the nodes stay ready.
func TestFloodInTheMesh(t *testing.T) {
	long(t)
	o := newOverload(t, "floodmesh", lab.Options{Mesh: true})
	o.withstands("a slow receiver", 100, o.slowTunnel(2))
	o.withstands("a slow sender", 1200, o.slowTunnel(1))
	o.must(o.Partition([]string{"node1"}, []string{"node2"}))
	o.awaitWay("node1", "node1", "node2", "relay", "")
	o.withstands("a slow relay", 100, o.slowTunnel(3))
}

// TestFloodWithoutALimit: the receiver protects itself from a sender that can't limit its tasks, or is too old for that.
func TestFloodWithoutALimit(t *testing.T) {
	long(t)
	o := newOverload(t, "floodfree", lab.Options{Mesh: true})
	o.ok("node1", "tc qdisc add dev shmesh root handle 1: pfifo")
	o.rate = 6000 // even skipping a packet takes CPU time
	o.witness, o.finding = "node2", "the process shoal-mesh is overloaded"
	o.withstands("a slow receiver", 100, o.slowTunnel(2))
}

// TestFloodOfTheLastRelease: the sender needs nothing of the receiver.
func TestFloodOfTheLastRelease(t *testing.T) {
	long(t)
	s := site{t, &lab.Lab{Binary: filepath.Join(t.TempDir(), "shoal")}}
	s.install(versionstest.Shoal(t, repo))
	o := newOverload(t, "floodold", lab.Options{Mesh: true, Binary: s.Binary})
	o.install(filepath.Join(bin, "shoal"))
	o.restart("node1")
	o.awaitHealthyOn("node1")
	o.withstands("a slow receiver", 100, o.slowTunnel(2))
}

// TestFloodOfAnEncryptedNetwork: without the mesh, the probes of paths share WireGuard with the tasks.
func TestFloodOfAnEncryptedNetwork(t *testing.T) {
	long(t)
	o := newOverload(t, "floodenc", lab.Options{})
	o.withstands("a slow receiver", 1200, o.slowTunnel(2))
	o.withstands("a slow sender", 100, o.slowTunnel(1))
}

// TestFloodOfALine needs no process of WireGuard, so it also runs with the kernel's.
func TestFloodOfALine(t *testing.T) {
	long(t)
	o := newOverload(t, "floodline", lab.Options{Mesh: true})
	o.rate = 1000
	o.withstands("a slow line", 1200, o.slowLine())
}

// TestFloodOverESP: the limit also holds on the xfrm device, and while lost probes change the pair's cipher.
func TestFloodOverESP(t *testing.T) {
	if !inVM {
		t.Skip("needs ESP: runs in the guest")
	}
	o := newOverload(t, "floodesp", lab.Options{})
	o.awaitWay("node1", "node1", "node2", "esp", "")
	o.rate = 300
	o.withstands("a slow line", 1200, o.slowLine())
	o.awaitWay("node1", "node1", "node2", "esp", "")
}
