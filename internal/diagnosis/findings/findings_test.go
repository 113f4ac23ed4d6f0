package findings

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// namespace is a task's, with sockets like "0.0.0.0:80 [::]:53/udp". After "!", :: takes no IPv4.
type namespace struct {
	sockets string
	rules   bool
	reads   int
}

func (n *namespace) Redirects(string) bool { return n.rules }

func (n *namespace) Sockets(string) (out []Socket, err error) {
	n.reads++
	for text := range strings.FieldsSeq(n.sockets) {
		text, only := strings.CutPrefix(text, "!")
		at, protocol, _ := strings.Cut(text+"/tcp", "/")
		s := Socket{Protocol: strings.TrimSuffix(protocol, "/tcp"), At: netip.MustParseAddrPort(at), V6Only: only}
		s.Client = s.Protocol == spec.UDP && s.At.Port() >= 32768
		out = append(out, s)
	}
	return out, nil
}

var start = time.Unix(1e9, 0)

// replica returns a task that publishes ports, and has some addresses. Networks are separated by ";".
func replica(addrs string, ports ...spec.Port) (Assigned, []Task) {
	a := Assigned{Index: 1, Services: spec.NewCatalog([]spec.Service{{ID: "s", Ports: ports}})}
	t := Task{ID: "t", Service: "s", Status: spec.TaskStatus{State: spec.TaskRunning, At: start.UnixMilli()}}
	for network := range strings.SplitSeq(addrs, ";") {
		at := spec.Attachment{Network: network}
		for s := range strings.FieldsSeq(network) {
			at.Addrs = append(at.Addrs, netip.MustParseAddr(s))
		}
		a.Networks, t.Attachments = append(a.Networks, spec.Network{ID: network}), append(t.Attachments, at)
	}
	return a, []Task{t}
}

func tcp(targets ...uint16) (out []spec.Port) {
	for _, t := range targets {
		out = append(out, spec.Port{Published: 8000 + t, Target: t, Protocol: spec.TCP})
	}
	return out
}

// firm looks once a second, and returns the first finding that isn't early, and after how many seconds.
func firm(n *namespace, a Assigned, tasks []Task, each func(second int)) (string, int) {
	var w Watch
	for s := range 120 {
		each(s)
		if f := w.Look(n, a, tasks, start.Add(time.Duration(s)*time.Second))["t"]; f != nil && !f.Early {
			return Line(f), s
		}
	}
	return "", 0
}

func TestListeners(t *testing.T) {
	const one, dual, two = "10.0.1.5", "10.0.1.5 fd00::5", "10.0.1.5;10.0.2.5"
	udp := func(target uint16) []spec.Port {
		return []spec.Port{{Published: 53, Target: target, Protocol: spec.UDP}}
	}
	for _, c := range []struct {
		addrs, sockets string
		ports          []spec.Port
		want           string
		after          int
	}{
		{one, "", nil, "", 0},
		{one, "0.0.0.0:80 127.0.0.1:9000", tcp(80), "", 0},
		{one, "[::]:80 127.0.0.1:9000", nil, "", 0},
		{one, "10.0.1.5:80", tcp(80), "", 0},
		{one, "[::ffff:10.0.1.5]:80", tcp(80), "", 0},
		{dual, "0.0.0.0:80 ![::]:80 0.0.0.0:9000", tcp(80), "", 0},
		{dual, "0.0.0.0:40000/udp", nil, "", 0},
		{one, "127.0.0.1:40000/udp", nil, "", 0},
		{one, "0.0.0.0:51820/udp 127.0.0.1:9000", nil, "", 0},
		{one, "0.0.0.0:51820/udp 127.0.0.1:9000", udp(51820), "", 0},
		{one, "0.0.0.0:7000/sctp 127.0.0.1:9000", nil, "", 0},
		{one, "0.0.0.0:21", tcp(21, 100, 101, 102), "", 0},

		{one, "127.0.0.1:80", tcp(80), "listens only on 127.0.0.1:80: make it listen on 0.0.0.0", 1},
		{one, "127.0.0.1:80 0.0.0.0:9000", tcp(80), "listens only on 127.0.0.1:80: make it listen on 0.0.0.0", 1},
		{one, "[::1]:80 127.0.0.1:80", nil, "listens only on 127.0.0.1:80, [::1]:80: make it listen on 0.0.0.0", 10},
		{one, "127.0.0.1:80 0.0.0.0:40000/udp", tcp(80), "listens only on 127.0.0.1:80: make it listen on 0.0.0.0", 1},
		{one, "127.0.0.1:53/udp", udp(53), "listens only on 127.0.0.1:53/udp: make it listen on 0.0.0.0", 1},
		{one, "[::]:80", tcp(81), "port 8081 leads to 81, but the program listens on 80: publish 8081:80 instead, or make it listen on 81", 10},
		{one, "[::]:80", tcp(80, 443), "port 8443 leads to 443, but the program listens on 80: make it listen on 443, or don't publish that port", 10},
		{one, "[::]:53/udp [::]:80", tcp(53), "port 8053/tcp leads to 53/tcp, but the program listens on 53/udp: publish 8053:53/udp instead, or make it listen on 53", 10},
		{one, "", tcp(80), "port 8080 leads to 80, but the program listens on no port: make it listen on 80, or don't publish that port", 20},
		{one, "127.0.0.1:81", tcp(80), "port 8080 leads to 80, but the program listens only on 127.0.0.1:81: make it listen on port 80 of 0.0.0.0", 20},
		{dual, "0.0.0.0:80", tcp(80), "listens only on IPv4 (0.0.0.0:80), so connections over IPv6 are refused: make it listen on :: too", 1},
		{one, "![::]:80", nil, "listens only on IPv6 ([::]:80), so connections over IPv4 are refused: make it listen on 0.0.0.0 too", 10},
		{two, "10.0.2.5:80", tcp(80), "listens only on 10.0.2.5:80, so connections to 10.0.1.5 are refused: make it listen on 0.0.0.0", 1},
		{two, "10.0.1.5:80", tcp(80), "listens only on 10.0.1.5:80, so connections to 10.0.2.5 are refused: make it listen on 0.0.0.0", 10},
	} {
		a, tasks := replica(c.addrs, c.ports...)
		if got, after := firm(&namespace{sockets: c.sockets}, a, tasks, func(int) {}); got != c.want || after != c.after {
			t.Errorf("%s at %s, ports %v: %q after %d s, want %q after %d s", c.sockets, c.addrs, c.ports, got, after, c.want, c.after)
		}
	}
}

func TestPortsOfRoutes(t *testing.T) {
	for sockets, want := range map[string]string{
		"[::]:8000":      "",
		"127.0.0.1:8000": "listens only on 127.0.0.1:8000: make it listen on 0.0.0.0",
		"[::]:80": "a route leads to port 8000, but the program listens on 80: " +
			"end the route with the program's port, or make it listen on 8000",
		"": "a route leads to port 8000, but the program listens on no port: make it listen on port 8000 of 0.0.0.0",
	} {
		a, tasks := replica("10.0.1.5")
		a.Services.Get("s").Spec.Routes = []spec.Route{{Host: "a.test", Port: 8000}, {Host: "b.test", Port: 8000}}
		if got, _ := firm(&namespace{sockets: sockets}, a, tasks, func(int) {}); got != want {
			t.Errorf("%s: %q, want %q", sockets, got, want)
		}
	}
}

// TestNoFalseAlarms: programs that start slowly, or redirect the port, have no fault.
func TestNoFalseAlarms(t *testing.T) {
	for name, each := range map[string]func(*namespace, *Task, int){
		"metrics first": func(n *namespace, _ *Task, s int) {
			n.sockets = map[bool]string{true: "[::]:9000", false: "[::]:9000 [::]:80"}[s < 9]
		},
		"loopback first": func(n *namespace, _ *Task, s int) {
			n.sockets = map[bool]string{true: "127.0.0.1:9000", false: "[::]:80"}[s < 19]
		},
		"not healthy yet": func(_ *namespace, t *Task, _ int) { t.Status.Health = spec.HealthStarting },
		"own rules":       func(n *namespace, _ *Task, _ int) { n.sockets, n.rules = "[::]:15001", true },
	} {
		n := &namespace{}
		a, tasks := replica("10.0.1.5", tcp(80)...)
		if got, after := firm(n, a, tasks, func(s int) { each(n, &tasks[0], s) }); got != "" {
			t.Errorf("%s: %q after %d s", name, got, after)
		}
	}
}

// TestPauses: a program without a fault is seldom read, but at once when its service changes.
func TestPauses(t *testing.T) {
	n := &namespace{sockets: "[::]:80"}
	a, tasks := replica("10.0.1.5", tcp(80)...)
	var w Watch
	for s := range 600 {
		w.Look(n, a, tasks, start.Add(time.Duration(s)*time.Second))
	}
	if n.reads > 35 {
		t.Errorf("%d reads in ten minutes", n.reads)
	}
	a.Index, a.Services = 2, spec.NewCatalog([]spec.Service{{ID: "s", Version: 2, Ports: tcp(81)}})
	if f := w.Look(n, a, tasks, start.Add(599*time.Second))["t"]; f.GetKind() != Port {
		t.Errorf("after a wrong port was published: %v", f)
	}
}

func TestMessage(t *testing.T) {
	for _, c := range []struct {
		status string
		f      *Finding
		want   string
	}{
		{spec.Idle, nil, spec.Idle},
		{spec.Idle, &Finding{Kind: Loopback, Message: "cause", Hint: "hint"}, "cause: hint"},
		{spec.Idle, &Finding{Kind: Loopback, Message: "cause", Hint: "hint", Early: true}, "so far cause"},
		{spec.Idle, &Finding{Kind: NoPort, Message: "listens " + noPort, Early: true, NoSocket: true}, spec.Idle},
		{"paused", &Finding{Kind: Family, Message: "cause", Hint: "hint"}, "cause: hint; paused"},
	} {
		status := &shoalv1.TaskStatus{Message: c.status}
		if c.status == spec.Idle {
			status.Cause = &shoalv1.Cause{Code: cause.Idle}
		}
		if got := Message(&shoalv1.Task{Status: status, Finding: c.f}); got != c.want {
			t.Errorf("%q and %v: %q, want %q", c.status, c.f, got, c.want)
		}
	}
}
