package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// An obstacle is a mistake that Shoal can't repair. It is put into a quiet cluster, where
// 'shoal trace' must say which connections it stops. Each has a service of its own.
type obstacle struct {
	name  string
	labs  labs
	flags []string // of the service
	// listens is the address of the service's program.
	listens string
	// What becomes of connections to port 80 of the service, from tasks and from outside.
	inside, outside outcome
	// block, if set, breaks the way between two nodes, or to the first. It returns routes that show it.
	block func(w *world, ctx context.Context, a, b string) (routes []route, undo func(context.Context) error, err error)
}

// The obstacle's service has this many replicas, and publishes its port 80 below the ports of
// other services.
const (
	obstacleReplicas = 2
	obstaclePort     = 7999
)

// theOutside stands for the address of the client outside, in an obstacle's flags.
const theOutside = "OUTSIDE"

var obstacles = []obstacle{
	{name: "VXLAN is blocked one way", listens: ":80", block: (*world).blockVXLAN, labs: noMesh},
	{name: "a program listens on loopback", listens: "127.0.0.1:80", inside: fails, outside: fails},
	{name: "a rule refuses tasks", flags: []string{"--allow-from", theOutside}, listens: ":80", inside: fails, outside: works},
	{name: "a program listens on another port", listens: ":" + strconv.Itoa(closedPort), inside: fails, outside: fails},
	{name: "a host's firewall drops a published port", listens: ":80", inside: works, block: (*world).blockPort},
	{name: "a rule refuses the outside", flags: []string{"--allow-from", "network=default"}, listens: ":80", inside: works, outside: fails},
	{name: "a host's firewall drops data after the handshake", listens: ":80", inside: works, block: (*world).blockData},
}

func (w *world) blockVXLAN(ctx context.Context, a, b string) ([]route, func(context.Context) error, error) {
	w.say("  the UDP ports %s are dropped from %s to %s", pathPorts, a, b)
	third := pick(w, slices.DeleteFunc(sorted(w.model.nodes), func(n string) bool { return n == a || n == b }))
	undo, err := w.onTheWay(ctx, "path", dropPath(a, b))
	return []route{
		{from: a, to: w.client(b), port: 80, want: fails},
		{from: b, to: w.client(a), port: 80, want: fails}, // the answers are dropped
		{from: a, to: w.client(third), port: 80, want: works},
	}, undo, err
}

func (w *world) blockPort(ctx context.Context, a, b string) ([]route, func(context.Context) error, error) {
	return w.dropAtPort(ctx, a, b, "")
}

// blockData passes the first packet, so only real connections show the obstacle.
func (w *world) blockData(ctx context.Context, a, b string) ([]route, func(context.Context) error, error) {
	return w.dropAtPort(ctx, a, b, "tcp flags & psh == psh")
}

func (w *world) dropAtPort(ctx context.Context, a, b, match string) ([]route, func(context.Context) error, error) {
	w.say("  %s's firewall drops %d/tcp %s", a, obstaclePort, match)
	ns := w.labNode(a).Netns
	undo := func(ctx context.Context) error { return inNetns(ctx, ns, "nft", "delete table inet operator") }
	return []route{
		{to: a, port: obstaclePort, servers: obstacleReplicas, want: fails},
		{to: b, port: obstaclePort, servers: obstacleReplicas, want: works},
	}, undo, inNetns(ctx, ns, "nft", fmt.Sprintf("add table inet operator; "+
		"add chain inet operator bans { type filter hook prerouting priority raw; }; add rule inet operator bans tcp dport %d %s drop", obstaclePort, match))
}

// checkObstacle puts the round's obstacle in place, compares traces with connections, and takes it away.
func (w *world) checkObstacle(ctx context.Context) error {
	fit := slices.DeleteFunc(slices.Clone(obstacles), func(o obstacle) bool { return !o.labs.has(w.o.Mesh) })
	o := fit[(w.o.Seed+uint64(w.Rounds))%uint64(len(fit))]
	w.say("  obstacle: %s", o.name)
	name := w.model.name("svc")
	create := slices.Concat([]string{"svc", "create", "-d", "--name", name, "--replicas", strconv.Itoa(obstacleReplicas), "--network", "default",
		"--publish", fmt.Sprintf("%d:80", obstaclePort)}, o.flags, []string{"--", w.whoami(), "-http", o.listens, "-tcp", "", "-udp", ""})
	if i := slices.Index(create, theOutside); i >= 0 {
		create[i] = w.lab.Gateway().String()
	}
	if v, f := w.shoalOn(ctx, w.caughtUp, create...); v != done {
		return errors.New(f.Error)
	}
	host, err := w.awaitPrograms(ctx, name, o.listens)
	if err != nil {
		return err
	}
	// One end of a broken way has a replica, so that the service's connections are concerned.
	other := pick(w, slices.DeleteFunc(sorted(w.model.nodes), func(n string) bool { return n == host }))
	var routes []route
	entries := []string{host, other}
	if w.o.Mesh { // the outside reaches only the relays
		entries = w.public()
	}
	for i, n := range []string{host, other} {
		routes = append(routes,
			route{from: n, to: name, port: 80, servers: obstacleReplicas, want: o.inside},
			route{from: n, to: name, port: closedPort, servers: obstacleReplicas},
			route{to: entries[i], port: obstaclePort, servers: obstacleReplicas, want: o.outside})
	}
	undo := func(context.Context) error { return nil }
	if o.block != nil {
		var more []route
		if more, undo, err = o.block(w, ctx, entries[1], entries[0]); err != nil {
			return err
		}
		routes = append(routes, more...)
	}
	if w.checkTraces(ctx, "while "+o.name, routes); len(w.Problems) > 0 {
		return nil // the obstacle stays, to be looked at
	}
	if v, f := w.shoalOn(ctx, w.caughtUp, "svc", "rm", name); v != done {
		return errors.New(f.Error)
	}
	return undo(ctx)
}

// awaitPrograms waits until each replica of the obstacle's service answers in its own namespace,
// and returns the node of one.
func (w *world) awaitPrograms(ctx context.Context, service, listens string) (node string, err error) {
	if listens[0] == ':' {
		listens = "127.0.0.1" + listens
	}
	look := func() error {
		ts, err := list[taskInfo](ctx, w, w.caughtUp, "svc", "ps", service)
		if ts = slices.DeleteFunc(ts, func(t taskInfo) bool { return t.Status.PID == 0 || t.ended() }); len(ts) != obstacleReplicas {
			return fmt.Errorf("%d replicas of %s have started %v", len(ts), service, orNothing(err))
		}
		for _, t := range ts {
			ns, err := w.namespaceOf(t.NodeName, t.Name)
			if err == nil {
				_, err = get(ctx, ns, netip.MustParseAddrPort(listens))
			}
			if err != nil {
				return err
			}
		}
		node = ts[0].NodeName
		return nil
	}
	for start := time.Now(); ; {
		if err = look(); err == nil || time.Since(start) > scaled(quietTime) || !sleep.For(ctx, 300*time.Millisecond) {
			return node, err
		}
	}
}
