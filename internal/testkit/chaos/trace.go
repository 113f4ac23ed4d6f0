package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// route is a connection that 'shoal trace' is asked about, and that is then made.
type route struct {
	from    string // the node whose client connects; "": a machine outside
	to      string // a name, an address or a node
	port    int
	servers int // behind an address; each gets its turn
	want    outcome
}

// outcome is what becomes of the connections of a route.
type outcome string

const (
	either outcome = ""
	works  outcome = "works"
	fails  outcome = "fails" // one connection or more
)

// closedPort is one that no program of a run listens on, unless an obstacle says so.
const closedPort = 81

// traceTime is how long the agents have to notice an obstacle, or that it is gone.
const traceTime = 30 * time.Second

// routes are ways to each service and single task, from and over random nodes.
func (w *world) routes(l lists) []route {
	node := func() string { return pick(w, sorted(w.model.nodes)) }
	entry := func() string { return pick(w, w.public()) }
	rs := []route{{from: node(), to: w.client(node()), port: closedPort, want: fails}}
	for _, s := range l.svcs {
		n := s.Spec.Replicas
		rs = append(rs, route{from: node(), to: s.Spec.Name, port: 80, servers: n})
		for _, vip := range s.VIPs {
			rs = append(rs, route{from: node(), to: vip.Addrs[0], port: pick(w, []int{80, 80, closedPort}), servers: n})
		}
		for _, p := range s.Ports {
			rs = append(rs, route{to: entry(), port: p.Published, servers: n}, route{from: node(), to: entry(), port: p.Published, servers: n})
		}
	}
	for _, name := range sorted(w.model.tasks) {
		rs = append(rs, route{from: node(), to: name, port: 80})
	}
	return rs
}

// checkTraces waits until 'shoal trace' says of each route what its connections do.
func (w *world) checkTraces(ctx context.Context, when string, routes []route) {
	start, all := time.Now(), len(routes)
	for {
		late := time.Since(start) > scaled(traceTime)
		errs := make([]error, len(routes))
		var g errgroup.Group
		g.SetLimit(4)
		for i, r := range routes {
			g.Go(func() error {
				errs[i] = w.compare(ctx, r)
				return nil
			})
		}
		_ = g.Wait() // the errors are in errs
		var left []route
		for i, r := range routes {
			if errs[i] != nil {
				left = append(left, r)
			}
		}
		switch routes = left; {
		case ctx.Err() != nil:
			return
		case len(routes) == 0:
			w.Traces += all
			w.say("  trace agrees with %d connections %s, after %s", all, when, time.Since(start).Round(100*time.Millisecond))
			return
		case late:
			w.problem("%s, after %s:\n%v", when, time.Since(start).Round(time.Second), errors.Join(errs...))
			return
		}
		w.say("  not yet: %s", strings.ReplaceAll(errors.Join(errs...).Error(), "\n", "; "))
		sleep.For(ctx, time.Second)
	}
}

// compare returns an error if 'shoal trace' and real connections disagree, in either direction.
func (w *world) compare(ctx context.Context, r route) error {
	source, ns := w.lab.Gateway().String(), w.underlay()
	if r.from != "" {
		var err error
		source = w.client(r.from)
		if ns, err = w.namespaceOf(r.from, source); err != nil {
			return err
		}
	}
	destination := fmt.Sprintf("%s:%d", r.to, r.port)
	what := "shoal trace " + source + " " + destination
	failure := w.connect(ctx, ns, r)
	got, happens := works, "each connection works"
	if failure != nil {
		got, happens = fails, "a connection fails: "+failure.Error()
	}
	if r.want != either && got != r.want {
		return fmt.Errorf("%s to %s: want that it %s, but %s", source, destination, r.want, happens)
	}
	ctx, cancel := context.WithTimeout(ctx, scaled(askTime))
	defer cancel()
	text, err := w.lab.Run(ctx, w.caughtUp, w.lab.Binary, "trace", "-o", "json", source, destination)
	var said struct {
		Reaches bool
		Verdict string
	}
	switch {
	case json.Unmarshal([]byte(text), &said) != nil:
		return fmt.Errorf("%s printed %q: %v", what, text, orNothing(err))
	case said.Reaches != (got == works):
		return fmt.Errorf("%s says %q, but %s", what, said.Verdict, happens)
	case said.Reaches != (err == nil):
		return fmt.Errorf("%s says %q, but its exit status differs: %v", what, said.Verdict, orNothing(err))
	}
	return nil
}

// connect makes a route's connections from a namespace, and returns the first failure.
func (w *world) connect(ctx context.Context, ns string, r route) error {
	addrs := []string{r.to}
	if n := w.labNode(r.to); n.Addr.IsValid() {
		addrs[0] = n.Addr.String()
	} else if _, err := netip.ParseAddr(r.to); err != nil {
		if addrs, _, err = ask(ctx, ns, r.to); len(addrs) == 0 {
			return fmt.Errorf("the name has no address %v", orNothing(err))
		}
	}
	for _, addr := range addrs {
		for range 3*r.servers + 1 {
			if _, err := get(ctx, ns, netip.AddrPortFrom(netip.MustParseAddr(addr), uint16(r.port))); err != nil {
				return err
			}
		}
	}
	return nil
}
