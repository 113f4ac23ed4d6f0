package pairs

import (
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/plane/esp"
	"github.com/shoalnet/shoal/spec"
)

// listener is the socket for probes, and where it is bound.
type listener struct {
	esp.Conn
	device int
	at     netip.AddrPort
}

func (l *listener) shut() {
	if l.Conn != nil {
		_ = l.Close()
		*l = listener{}
	}
}

// listen keeps a socket for probes while the device has its address. p.mu is held.
func (p *Part) listen() {
	at := netip.AddrPortFrom(reserved.ESPAddr(p.place.Self), p.place.port)
	leased := slices.Contains(p.have.Addrs, at.Addr())
	moved := p.conn.device != p.have.Index || p.conn.at != at
	if moved || !leased {
		p.conn.shut()
	}
	if p.conn.Conn != nil || !leased {
		return
	}
	c, err := p.cfg.Kernel.Listen(p.have.Index, at)
	if err != nil {
		p.cfg.Log.Debug("can't probe ESP", "error", err) // the pairs stay with WireGuard
		return
	}
	p.conn = listener{c, p.have.Index, at}
	p.running.Go(func() { p.receive(c) })
}

func (p *Part) closeConn() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conn.shut()
}

// probe sends a probe if this node could take the pair's packets by ESP. p.mu is held.
func (p *Part) probe(x *pair, now time.Time) {
	if p.conn.Conn == nil || !p.settled(now) || !p.place.Ready(x.session.Session, p.have) {
		return
	}
	payload := x.proof.next(p.epoch, now).encode(x.mtu - esp.ProbeHeaders)
	if err := p.conn.Send(p.place.inside, reserved.ESPAddr(x.Number), payload); err != nil {
		p.loop.Wake() // the device may be gone; the probe counts as lost
	}
}

// receive takes probes until the socket is closed.
func (p *Part) receive(c esp.Conn) {
	for {
		from, payload, err := c.Receive()
		if err != nil {
			return
		}
		number, _ := spec.EncryptedNode(from)
		if b, ok := decodeProbe(payload); ok {
			p.heard(number, b, time.Now())
		}
	}
}

func (p *Part) heard(number int, b probe, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range p.pairs {
		if x.Number != number || x.session == nil {
			continue
		}
		held := x.proof.holds(now)
		x.proof.hear(b, p.epoch, now)
		if b.Asks {
			p.probe(x, now)
		}
		if held != x.proof.holds(now) {
			wake.Up(p.stir)
		}
	}
}
