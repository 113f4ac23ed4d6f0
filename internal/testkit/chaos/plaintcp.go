package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/packets"
)

// plainCuts are the packets of outer connections that get lost.
var plainCuts = []string{"tcp dport 4789", "tcp sport 4789", "tcp dport 4789 meta length > 1300", "tcp dport 4789 numgen random mod 3 0"}

// cutPlainTCP starts a stream between the clients of two nodes, and then drops packets of its outer connection. The
// stream lasts through further faults, which may end it, but never change its bytes.
func (w *world) cutPlainTCP(ctx context.Context) (*fault, error) {
	nodes := w.well()
	if len(nodes) < 2 {
		return nil, errNobody
	}
	a := pick(w, nodes)
	b := pick(w, slices.DeleteFunc(nodes, func(n string) bool { return n == a }))
	cut := pick(w, plainCuts)
	client, server, err := w.connectClients(ctx, a, b)
	if err != nil {
		return nil, err
	}
	w.say("  fault: a stream from %s to %s loses its plain TCP: %s", a, b, cut)
	stream := packets.StartStream(client, server)
	end := func() error {
		err := stream.Stop(0)
		_, _, _, _ = client.SetLinger(0), server.SetLinger(0), client.Close(), server.Close()
		if errors.Is(err, packets.ErrChanged) {
			return err
		}
		return nil
	}
	sleep.For(ctx, time.Second)
	heal, err := w.onTheWay(ctx, "plain", "add rule bridge plain forward "+cut+" drop")
	if err != nil {
		return nil, errors.Join(err, end())
	}
	limit := scaled(2 * time.Second)
	sleep.For(ctx, limit+time.Second)
	if _, pause, err := stream.Progress(); len(w.faults) == 0 && ctx.Err() == nil && (err != nil || pause > limit) {
		w.problem("the stream from %s to %s has paused for %s, and has the error %v", a, b, pause, err)
	}
	return &fault{heal: func(ctx context.Context) error { return errors.Join(end(), heal(ctx)) }}, nil
}

// connectClients returns both ends of a connection between the clients of two nodes.
func (w *world) connectClients(ctx context.Context, from, to string) (client, server *net.TCPConn, err error) {
	managers := slices.DeleteFunc(w.model.managers(), func(n string) bool { return !slices.Contains(w.well(), n) })
	if len(managers) == 0 {
		return nil, nil, errNobody
	}
	tasks, err := w.listTasks(ctx, managers[0])
	if err != nil {
		return nil, nil, err
	}
	i := slices.IndexFunc(tasks, func(t taskInfo) bool { return t.Name == w.client(to) && t.runs() })
	if i < 0 {
		return nil, nil, fmt.Errorf("the client of %s doesn't run", to)
	}
	addr, _ := addrOn(tasks[i].Attachments, "default")
	near, nerr := w.namespaceOf(from, w.client(from))
	far, ferr := w.namespaceOf(to, w.client(to))
	if err = errors.Join(nerr, ferr); err != nil {
		return nil, nil, err
	}
	var l *net.TCPListener
	if err := nl.Do(far, func() error { l, err = net.ListenTCP("tcp4", &net.TCPAddr{IP: net.ParseIP(addr)}); return err }); err != nil {
		return nil, nil, err
	}
	defer l.Close()
	ctx, cancel := context.WithTimeout(ctx, scaled(2*time.Second))
	defer cancel()
	c, err := nl.Dial(ctx, near, "tcp", l.Addr().(*net.TCPAddr).AddrPort())
	if err != nil {
		return nil, nil, err
	}
	if err = l.SetDeadline(time.Now().Add(scaled(2 * time.Second))); err == nil {
		server, err = l.AcceptTCP()
	}
	if err != nil {
		return nil, nil, errors.Join(err, c.Close())
	}
	return c.(*net.TCPConn), server, nil
}
