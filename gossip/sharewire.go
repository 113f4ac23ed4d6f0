package gossip

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
)

// maxCover bounds an encoded cover: a node has at most one network for each endpoint.
const maxCover = maxEntries * 16

// cover tells whom a share is for, and which networks it lists completely. It is signed with the
// share, so that nobody can hide endpoints by passing one share off as another.
type cover struct {
	to       string
	path     path
	networks []string // sorted
}

func (c cover) encode() []byte {
	b := appendString(nil, c.to)
	b = binary.AppendUvarint(b, uint64(min(max(c.path.mtu, 0), maxMTU)))
	b = appendBool(b, c.path.answers)
	b = binary.AppendUvarint(b, uint64(len(c.networks)))
	for _, n := range c.networks {
		b = appendString(b, n)
	}
	return b
}

func decodeCover(b []byte) (cover, error) {
	r := &reader{b: b}
	c := cover{to: r.id(), path: path{mtu: int(min(r.uvarint(), maxMTU)), answers: r.bool()}}
	c.networks = make([]string, r.count(maxEntries, 2))
	for i := range c.networks {
		c.networks[i] = r.id()
	}
	if !slices.IsSorted(c.networks) {
		r.fail(errors.New("networks are not sorted"))
	}
	return c, r.err
}

// status tells a partner how far the two nodes are with each other's shares. It also serves as
// the ping, so each ping repairs what was lost.
type status struct {
	ask, answer bool       // it is a ping; it answers one
	epoch, seq  uint64     // of the share that the receiver should have
	held        digestItem // the receiver's share, as the sender has it; without node
	applied     uint64     // up to which sequence the sender's data plane follows that share
	proof       *delta     // the signed head of held, if the receiver sent an older share
}

func appendShare(b []byte, d *delta) []byte { return appendBlob(appendDelta(b, d), d.cover) }

func (r *reader) share() *delta {
	d := r.delta()
	if c := r.blob(maxCover); len(c) > 0 {
		d.cover = bytes.Clone(c)
	}
	return d
}

func appendStatus(b []byte, s status) []byte {
	b = appendBool(appendBool(b, s.ask), s.answer)
	for _, v := range []uint64{s.epoch, s.seq, s.held.epoch, s.held.seq, s.held.hash, s.applied} {
		b = binary.AppendUvarint(b, v)
	}
	if b = appendBool(b, s.proof != nil); s.proof != nil {
		b = appendShare(b, s.proof)
	}
	return b
}

func (r *reader) status() status {
	s := status{ask: r.bool(), answer: r.bool(), epoch: r.uvarint(), seq: r.uvarint(),
		held: digestItem{epoch: r.uvarint(), seq: r.uvarint(), hash: r.uvarint()}, applied: r.uvarint()}
	if r.bool() {
		s.proof = r.share()
	}
	return s
}
