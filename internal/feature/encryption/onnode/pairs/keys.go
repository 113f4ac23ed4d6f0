package pairs

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/plane/esp"
	"github.com/shoalnet/shoal/spec"
)

// Two nodes agree on keys in one new connection, which is then closed. Each says one line: "ready" when it accepts the
// new keys, or why it doesn't. Each sends with them after it has read that.

const (
	ready = "ready"
	busy  = "busy" // the node is asking for keys itself, and has the lower number
	// maxLine limits a line, in bytes.
	maxLine = 512
	// agreeing limits the whole exchange.
	agreeing = 10 * time.Second
)

var errBusy = errors.New(busy)

// Secrets is a connection of mutual TLS. See peer.Conn.
type Secrets interface {
	net.Conn
	Secret(label string, length int) ([]byte, error)
}

// state returns a state for packets to another node, with IPv4 inside.
func (here place) state(to spec.Peer, spi uint32) esp.State {
	return esp.State{Node: to.Number, Src: here.addr, Dst: to.Addr, SPI: spi}
}

// install derives the two states of one direction from a connection, and gives them to the kernel. The label has the
// direction and the version of IP, so no two states have the same key.
func (p *Part) install(c Secrets, here place, with spec.Peer, out bool) (states [2]esp.State, err error) {
	from, to := with.Number, here.Self
	if out {
		from, to = to, from
	}
	for i, version := range []int{4, 6} {
		secret, err := c.Secret(fmt.Sprintf("EXPERIMENTAL shoal ESP from %d to %d IPv%d", from, to, version), 4+len(esp.Key{}))
		if err != nil {
			return states, err
		}
		s := here.state(with, binary.BigEndian.Uint32(secret)|0x100) // RFC 4303 reserves those below
		if !out {
			s.Src, s.Dst = s.Dst, s.Src
		}
		s.Inner6 = version == 6
		states[i], err = s, p.cfg.Kernel.Install(s, esp.Key(secret[4:]), out)
		clear(secret)
		if err != nil {
			return states, err
		}
	}
	return states, nil
}

// renew begins to ask a node for new keys, unless the two are at it.
func (p *Part) renew(ctx context.Context, x *pair) {
	mine := x.keying.try()
	if !mine {
		return
	}
	p.running.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, agreeing)
		defer cancel()
		here, with := p.ends(x)
		s, err := p.ask(ctx, here, with)
		p.conclude(x, here, s, err)
	})
}

func (p *Part) ends(x *pair) (place, spec.Peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.place, x.Peer
}

func (p *Part) ask(ctx context.Context, here place, with spec.Peer) (s esp.Session, err error) {
	c, err := p.cfg.Dial(ctx, with.ID, netip.AddrPortFrom(with.Addr, uint16(with.ControlPort)).String()) //nolint:gosec // it is validated
	if err != nil {
		return s, fmt.Errorf("can't agree on keys: %w", err)
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	s.In, err = p.install(c, here, with, false)
	if err != nil {
		return s, err
	}
	if err := errors.Join(say(c, nil), hear(c, with.Name)); err != nil {
		return s, err
	}
	s.Out, err = p.install(c, here, with, true)
	return s, err
}

// conclude gives a pair the result of an exchange, and leaves its turn. After a failure, the two nodes may have
// different keys, so the session ends.
func (p *Part) conclude(x *pair, here place, s esp.Session, err error) {
	defer wake.Up(p.stir)
	p.mu.Lock()
	defer p.mu.Unlock()
	defer x.keying.leave()
	switch now := time.Now(); {
	case errors.Is(err, errBusy):
		x.retry = now.Add(firstPause)
	case err != nil:
		x.fail(err, now)
	default:
		x.begin(session{Session: s, made: now, generation: here.generation})
	}
}

// serve answers the nodes that ask for keys, until ctx ends.
func (p *Part) serve(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case accepted := <-p.cfg.Accepted:
			node, c := p.cfg.Identify(accepted)
			p.running.Go(func() { p.answer(ctx, node, c) })
		}
	}
}

func (p *Part) answer(ctx context.Context, node string, c Secrets) {
	ctx, cancel := context.WithTimeout(ctx, agreeing)
	defer cancel()
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	if hear(c, node) != nil {
		return
	}
	x, err := p.admit(ctx, node)
	if err != nil {
		_ = say(c, err) // the other node fails without it, too
		return
	}
	var s esp.Session
	here, with := p.ends(x)
	s.In, err = p.install(c, here, with, false)
	if err == nil {
		s.Out, err = p.install(c, here, with, true)
	}
	p.conclude(x, here, s, errors.Join(err, say(c, err)))
}

// admit takes the turn of the pair with a node. If both ask at once, the one with the lower number goes first, so that
// both end with the same keys.
func (p *Part) admit(ctx context.Context, node string) (*pair, error) {
	x, yields, err := p.pairFor(node)
	if err != nil {
		return nil, err
	}
	mine := x.keying.try()
	if !mine && yields {
		mine = x.keying.wait(ctx)
	}
	if !mine {
		return nil, errBusy
	}
	return x, nil
}

func (p *Part) pairFor(node string) (x *pair, yields bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o, known := p.place.others[node]
	switch {
	case p.place.unable != nil:
		return nil, false, p.place.unable
	case !known:
		return nil, false, errors.New("the other node doesn't answer by WireGuard yet")
	case p.pairs[node] == nil && len(p.pairs) >= maxPairs:
		return nil, false, fmt.Errorf("the node has keys with %d others, which is the limit", maxPairs)
	}
	return p.pairWith(node), p.place.Self > o.Number, nil
}

func say(c net.Conn, refusal error) error {
	line := ready
	if refusal != nil {
		line = strings.ReplaceAll(refusal.Error(), "\n", " ")
	}
	_, err := fmt.Fprintf(c, "%.*s\n", maxLine/4-1, line)
	return err
}

// hear reads a node's line, and returns an error unless it is ready.
func hear(c net.Conn, node string) error {
	line, err := bufio.NewReader(io.LimitReader(c, maxLine)).ReadString('\n')
	switch line = strings.TrimSuffix(line, "\n"); {
	case err != nil:
		return fmt.Errorf("can't agree on keys: %w", err)
	case line == busy:
		return errBusy
	case line != ready:
		return fmt.Errorf("on %s, %s", node, printable.Line(line))
	}
	return nil
}
