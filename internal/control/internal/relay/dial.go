// Package relay takes a node's connection to the leader through another node, when the direct way is cut.
//
// That node only copies bytes. TLS still ends at the caller and at the leader, so the relay can neither read a call
// nor make one in the caller's name.
package relay

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

const (
	// headStart is how long only the direct way is tried. The leader's kernel answers, however busy its agent is.
	headStart = 500 * time.Millisecond
	// lastChance is how long the managers may still take after the direct way has failed. The leader may be dead,
	// and the caller then has to look for the next one.
	lastChance = 500 * time.Millisecond
	// targetHeader has the leader's control address.
	targetHeader = "Shoal-Relay-To"
)

// Dialer opens connections to managers.
type Dialer struct {
	Direct func(ctx context.Context, addr string) (net.Conn, error)
	// Leads reports whether the manager at an address is taken for the leader.
	Leads    func(addr string) bool
	Managers func() []string // returns the control addresses
	// Workers returns the IDs of the workers to ask for a manager. It may be nil.
	Workers func(addr string) []string
	// Do sends a request to the manager or the worker in its URL.
	Do func(*http.Request) (*http.Response, error)
}

type attempt struct {
	conn   net.Conn
	err    error
	direct bool
}

// Dial connects to a manager. If that is the leader and doesn't answer, Dial asks other nodes to connect. Its
// error is always that of the direct way.
func (d Dialer) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if at, err := netip.ParseAddrPort(addr); err != nil || spec.InMesh(at.Addr()) { // the mesh has relays of its own
		return d.Direct(ctx, addr)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, open := make(chan attempt), 0
	try := func(direct bool, dial func() (net.Conn, error)) {
		open++
		go func() { // ends with ctx
			conn, err := dial()
			select {
			case results <- attempt{conn, err, direct}:
			case <-ctx.Done():
				if err == nil {
					_ = conn.Close()
				}
			}
		}()
	}
	late := time.After(headStart)
	detour := func() {
		late = nil
		for _, via := range d.relays(addr) {
			try(false, func() (net.Conn, error) { return d.through(ctx, via, addr) })
		}
	}
	try(true, func() (net.Conn, error) { return d.Direct(ctx, addr) })
	var failure error
	var over <-chan time.Time
	for open > 0 {
		select {
		case <-late:
			detour()
		case <-over:
			return nil, failure
		case a := <-results:
			open--
			if a.err == nil {
				return a.conn, nil
			}
			if a.direct {
				failure, over = a.err, time.After(lastChance)
			}
			if late != nil {
				detour()
			}
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
		}
	}
	return nil, failure
}

// relays returns the nodes to ask for a connection to a manager.
func (d Dialer) relays(addr string) (out []string) {
	if d.Leads(addr) {
		out = slices.DeleteFunc(slices.Clone(d.Managers()), func(via string) bool { return via == addr })
	}
	if d.Workers != nil {
		out = append(out, d.Workers(addr)...)
	}
	return out
}

// through asks the node via for a connection to the leader. The connection outlasts ctx.
func (d Dialer) through(ctx context.Context, via, leader string) (net.Conn, error) {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	keep := context.AfterFunc(ctx, end)
	near, far := net.Pipe()
	resp, err := d.ask(life, via, leader, far)
	if err == nil && !keep() {
		_ = resp.Body.Close()
		err = ctx.Err()
	}
	if err != nil {
		end()
		_ = near.Close()
		return nil, err
	}
	go func() { // ends when either side closes
		defer end()
		_, _ = io.Copy(far, resp.Body)
		_ = far.Close()
		_ = resp.Body.Close()
	}()
	return relayed{near, end}, nil
}

func (d Dialer) ask(ctx context.Context, via, leader string, sent io.ReadCloser) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+via+peer.RelayPath, sent)
	if err != nil {
		return nil, err
	}
	req.Header.Set(targetHeader, leader)
	resp, err := d.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		_ = resp.Body.Close()
		return nil, fmt.Errorf("node %s answered %s", via, resp.Status)
	}
	return resp, nil
}

// relayed is a connection inside a request to another node.
type relayed struct {
	net.Conn
	end context.CancelFunc
}

// Close also ends the request.
func (c relayed) Close() error {
	c.end()
	return c.Conn.Close()
}
