package mesh

import (
	"slices"
	"time"
)

// maxHeld is how many packets of a pair wait for a way.
const maxHeld = 64

// Send sends WireGuard's packets to a node.
func (e *Engine) Send(s Sender, number int, packets ...[]byte) {
	p := e.pair(number)
	if p == nil {
		return
	}
	for _, packet := range packets {
		switch {
		case len(packet) < sealing:
		case packet[0] != wgData:
			e.sendHandshake(p, packet)
		case len(packet) == sealing: // a keepalive wakes no pair
			e.transmit(s, p, packet)
		default:
			if e.mark(p, sent|sentData); !e.transmit(s, p, packet) {
				e.mu.Lock()
				e.sendOrHold(p, packet)
				e.mu.Unlock()
			}
		}
	}
}

// mark notes a pair's traffic for the next tick.
func (e *Engine) mark(p *pair, traffic uint32) {
	if p.traffic.Load()&traffic != traffic {
		p.traffic.Or(traffic)
	}
	if !p.isAwake.Load() {
		e.mu.Lock()
		e.wake(p, time.Now())
		e.mu.Unlock()
	}
}

func (e *Engine) sendOrHold(p *pair, packet []byte) {
	if !e.transmit(e.machine, p, packet) && len(p.held) < maxHeld && !p.gone {
		p.held = append(p.held, slices.Clone(packet))
		e.soon()
	}
}

// transmit sends a packet of WireGuard on a pair's current way. It reports whether there is one.
func (e *Engine) transmit(s Sender, p *pair, packet []byte) bool {
	r := p.route.Load()
	if r == nil {
		return false
	}
	if r.bare && packet[0] == wgData && len(packet) <= r.size {
		p.noteSize(len(packet))
		s.Send(r.place, nil, packet)
		return true
	}
	head := header{kind: kindCarried, from: uint16(e.self.Number), to: p.number}.put(new([headerSize]byte))
	if r.via != nil {
		p = r.via
		if p.traffic.Load()&sent == 0 && len(packet) > sealing {
			p.traffic.Or(sent)
		}
	}
	e.hop(s, p, head, packet)
	return true
}

func (p *pair) noteSize(size int) {
	if size > safeSize/2 && p.traffic.Load()&sentLong == 0 {
		p.traffic.Or(sentLong)
	}
}

// hop sends a packet to a node that this one reaches without a relay.
func (e *Engine) hop(s Sender, p *pair, head, body []byte) {
	r := p.route.Load()
	if r == nil || r.via != nil {
		return
	}
	size := len(head) + len(body)
	if p.noteSize(size); size <= r.size {
		s.Send(r.place, head, body)
	} else {
		p.pieces.split(s, r, uint16(e.self.Number), slices.Concat(head, body))
	}
}

// Receive takes a packet from the network. If there is one for WireGuard, it returns that and its sender's number, which
// is 0 if the sender is unknown. It passes packets for other nodes on with s.
func (e *Engine) Receive(s Sender, packet []byte, from Place) (inner []byte, number int) {
	h, ok := readHeader(packet)
	if !ok {
		return e.receiveBare(packet, from)
	}
	p := e.pair(int(h.from))
	if p != nil && h.kind == kindPiece && p.isAt(from) {
		packet = p.pieces.add(h, packet[headerSize:])
		h, ok = readHeader(packet)
		p = e.pair(int(h.from))
	}
	if p == nil || !ok || h.kind == kindPiece {
		return nil, 0
	}
	body, neighbour := packet[headerSize:], p
	var relay *pair
	if h.via != 0 {
		if relay = e.pair(int(h.via)); relay == nil || relay == p {
			return nil, 0
		}
		neighbour = relay
	}
	kind, mine := h.kind&^byTCP, int(h.to) == e.self.Number
	switch {
	case kind == kindNote && mine:
		e.hearNote(p, relay, h, body, from)
	case !neighbour.isAt(from):
	case !mine:
		if relay == nil {
			e.relay(s, p, h, body, from)
		}
	case kind == kindCarried:
		if relay != nil && len(body) > sealing {
			e.mark(relay, received)
		}
		return e.accept(p, body)
	}
	return nil, 0
}

func (e *Engine) receiveBare(packet []byte, from Place) ([]byte, int) {
	if len(packet) < sealing || packet[0] > wgData || from.Link != nil {
		return nil, 0
	}
	if p, ok := e.byAddr.Load(from.Addr); ok {
		return e.accept(p.(*pair), packet)
	}
	return packet, 0 // the sender has another address; WireGuard knows it by its keys
}

func (e *Engine) accept(p *pair, packet []byte) ([]byte, int) {
	switch {
	case len(packet) < sealing, packet[0] != wgData && !e.hearHandshake(p, packet):
		return nil, 0
	case packet[0] == wgData && len(packet) > sealing:
		e.mark(p, received|receivedData)
	}
	return packet, int(p.number)
}

// relay passes a packet of one node on to another.
func (e *Engine) relay(s Sender, sender *pair, h header, body []byte, from Place) {
	to := e.pair(int(h.to))
	if to == nil || to == sender {
		return
	}
	if h.via = uint16(e.self.Number); from.Link != nil {
		h.kind |= byTCP
	}
	if h.kind&^byTCP == kindCarried && len(body) > sealing {
		e.mark(sender, received)
		e.mark(to, sent)
	} else if to.route.Load() == nil {
		e.mark(to, sent) // this node may find a way for the sender's next call
	}
	e.hop(s, to, h.put(new([headerSize]byte)), body)
}

// Traffic tells the Engine of packets that the kernel has sent or received on a shortcut.
func (e *Engine) Traffic(number int, sentBytes, receivedBytes int64) {
	p := e.pair(number)
	if p == nil {
		return
	}
	var traffic uint32
	if sentBytes > sealing {
		traffic |= sent | sentData
	}
	if sentBytes > 4*maxPacket {
		traffic |= sentLong
	}
	if receivedBytes > sealing {
		traffic |= received | receivedData
	}
	if traffic != 0 {
		e.mark(p, traffic)
	}
}
