package onnode

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/internal/feature/names"
	"github.com/shoalnet/shoal/internal/feature/names/process"
	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/spec"
)

func TestMain(m *testing.M) {
	if handled, code := process.Dispatch(os.Args); handled {
		os.Exit(code)
	}
	m.Run()
}

// node has the sockets of one task, as its shim does, and a resolver.
type node struct {
	*testing.T
	dir      string
	sockets  fdmsg.Sockets
	udp, tcp string
	resolver netip.AddrPort
	asked    atomic.Int32 // queries at the resolver
	cached   atomic.Int32 // questions for cached.test
}

func newNode(t *testing.T) *node {
	t.Helper()
	t.Parallel()
	dir, err := os.MkdirTemp("", "names") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	n := &node{T: t, dir: dir}
	listen := func() net.PacketConn {
		pc, err := net.ListenPacket("udp", "127.0.0.1:0")
		n.must(err)
		return pc
	}
	pc := listen()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	n.must(err)
	n.udp, n.tcp = pc.LocalAddr().String(), ln.Addr().String()
	n.sockets, err = fdmsg.Detach(pc, ln)
	n.must(err)
	resolver := &mdns.Server{PacketConn: listen(), Handler: mdns.HandlerFunc(n.resolve)}
	n.resolver = netip.MustParseAddrPort(resolver.PacketConn.LocalAddr().String())
	go func() { _ = resolver.ActivateAndServe() }()
	t.Cleanup(func() {
		n.must(n.launcher(0).Cleanup())
		n.sockets.Close()
		_ = resolver.Shutdown()
		n.must(os.RemoveAll(dir))
	})
	return n
}

func (n *node) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

// resolve answers every name. It takes two seconds for slow.test.
func (n *node) resolve(w mdns.ResponseWriter, req *mdns.Msg) {
	n.asked.Add(1)
	name := req.Question[0].Name
	switch mdns.CanonicalName(name) {
	case "slow.test.":
		time.Sleep(2 * time.Second)
	case "cached.test.":
		n.cached.Add(1)
	}
	m := new(mdns.Msg).SetReply(req)
	m.Answer = []mdns.RR{&mdns.A{Hdr: mdns.RR_Header{Name: name, Rrtype: mdns.TypeA, Class: mdns.ClassINET, Ttl: 300},
		A: net.IPv4(192, 0, 2, 1)}}
	_ = w.WriteMsg(m)
}

// launcher stands for a version of the agent. Other settings replace a process as another binary does.
func (n *node) launcher(version int) process.Launcher {
	return process.NewLauncher(filepath.Join(n.dir, "names"), process.Settings{Stale: time.Duration(version)})
}

// agent is the part under test, with its loop.
type agent struct {
	*remote
	n    *node
	stop func()
}

// start starts an agent that has adopted the task.
func (n *node) start(version int) *agent {
	log := slog.New(slog.NewTextHandler(n.Output(), nil))
	a := &agent{remote: newRemote(Config{Launcher: n.launcher(version), Log: log}), n: n}
	loop := a.Plane(reconcile.Options{Log: log})
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { loop.Run(ctx) })
	a.stop = sync.OnceFunc(func() { cancel(); wg.Wait(); a.Close() })
	n.Cleanup(a.stop)
	pc, ln, err := n.sockets.Open()
	n.must(err)
	n.must(a.Serve(names.Task{ID: "client", Networks: []string{"app"}, Upstreams: []netip.AddrPort{n.resolver}}, pc, ln))
	return a
}

// show gives the agent a View with some services, and waits until it is applied.
func (a *agent) show(complete bool, services ...string) *agent {
	a.n.Helper()
	v := &spec.View{Complete: complete, Networks: []spec.Network{{ID: "app", Name: "app"}}}
	for _, name := range services {
		v.Services = append(v.Services, spec.Service{ID: name,
			Spec: spec.ServiceSpec{Name: name, Networks: []spec.NetworkAttachment{{Network: "app"}}},
			VIPs: []spec.VIPs{{Network: "app", Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, name[0]})}}}})
	}
	a.Set(v, nil)
	gen := a.loop.Keep()
	a.n.until("the View is applied", func() bool { return a.loop.Applied() >= gen })
	return a
}

func (n *node) until(what string, cond func() bool) {
	n.Helper()
	for limit := time.Now().Add(30 * time.Second); !cond(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(limit) {
			n.Fatalf("timed out waiting until %s", what)
		}
	}
}

// lookup sends one query, and never repeats it.
func (n *node) lookup(network, name string) error {
	c := mdns.Client{Net: network, Timeout: 20 * time.Second}
	r, _, err := c.Exchange(new(mdns.Msg).SetQuestion(name+".", mdns.TypeA), map[string]string{"udp": n.udp, "tcp": n.tcp}[network])
	if err == nil && len(r.Answer) != 1 {
		err = fmt.Errorf("%s by %s: %s without an address", name, network, mdns.RcodeToString[r.Rcode])
	}
	return err
}

// keepAsking looks a name up by UDP and TCP until the test ends.
func (n *node) keepAsking(name string) {
	var wg sync.WaitGroup
	for _, network := range []string{"udp", "tcp"} {
		wg.Go(func() {
			for n.Context().Err() == nil {
				if err := n.lookup(network, name); err != nil {
					n.Error(err)
					return
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
	n.Cleanup(wg.Wait)
}

func (n *node) pids() []int {
	pids, err := process.PIDs(n.dir)
	n.must(err)
	return pids
}

func (n *node) untilReplaced(old []int) {
	n.Helper()
	n.until("one new process runs", func() bool { pids := n.pids(); return len(pids) == 1 && !slices.Equal(pids, old) })
}

func TestNextAgentAdopts(t *testing.T) {
	n := newNode(t)
	n.start(1).show(true, "web", "old").stop()
	first := n.pids()
	n.keepAsking("web")
	n.must(n.lookup("udp", "example.test"))

	a := n.start(1).show(false, "new")
	n.must(n.lookup("udp", "old.shoal"))
	n.must(n.lookup("udp", "new.shoal"))
	a.show(true, "web")
	if n.lookup("udp", "old.shoal") == nil || n.lookup("udp", "new.shoal") == nil {
		t.Error("a complete View hasn't removed the names that it lacks")
	}
	if now := n.pids(); !slices.Equal(now, first) {
		t.Errorf("the process was %v, and is %v", first, now)
	}
}

func TestUpgradeLosesNoQuery(t *testing.T) {
	n := newNode(t)
	n.start(1).show(true, "web").stop()
	old := n.pids()
	n.must(n.lookup("udp", "cached.test"))
	n.keepAsking("web.shoal")
	a := n.start(2).show(false) // the new process must not say that web doesn't exist

	slow := make(chan error, 2)
	go func() { slow <- n.lookup("udp", "slow.test") }()
	go func() { slow <- n.lookup("tcp", "slow.test") }()
	n.until("the resolver is asked", func() bool { return n.asked.Load() > 1 })
	a.show(true, "web")
	n.must(<-slow)
	n.must(<-slow)
	n.untilReplaced(old)

	before := n.cached.Load() // a repeated question for slow.test may still arrive
	n.must(n.lookup("udp", "cached.test"))
	if n.cached.Load() != before {
		t.Error("the new process lacks the old one's cache")
	}
}

func TestFailedProcessIsReplaced(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		t.Run(signal.String(), func(t *testing.T) {
			n := newNode(t)
			n.start(1).show(true, "web")
			old := n.pids()
			n.must(syscall.Kill(old[0], signal))
			n.untilReplaced(old)
			n.must(n.lookup("udp", "web.shoal"))
		})
	}
}

func TestProcessWithoutSocketIsKilled(t *testing.T) {
	n := newNode(t)
	n.start(1).show(true, "old").stop()
	old := n.pids()
	n.must(os.RemoveAll(filepath.Join(n.dir, "names")))
	n.start(1).show(true, "web")
	n.untilReplaced(old)
	n.must(n.lookup("udp", "web.shoal"))
}

func TestProcessEndsWithoutTasks(t *testing.T) {
	n := newNode(t)
	a := n.start(1).show(true)
	a.Drop("client")
	a.show(true).stop()
	n.until("the process has ended", func() bool { return len(n.pids()) == 0 })
}

func TestMetricsComeFromTheProcess(t *testing.T) {
	n := newNode(t)
	a := n.start(1).show(true, "web")
	for range 3 {
		n.must(n.lookup("udp", "web"))
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(metrics.From(a.Collect))
	families, err := registry.Gather()
	n.must(err)
	counts := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			counts[f.GetName()] += m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount())
		}
	}
	if counts["shoal_dns_queries_total"] != 3 || counts["shoal_dns_answer_seconds"] != 3 {
		t.Errorf("after 3 queries: %v", counts)
	}
}
