package gossip

import (
	"net/netip"
	"slices"
)

// A note is a packet of another part of the agent, which shares gossip's keys and its UDP port. Notes pass by
// memberlist and the wall, so they also work between nodes that aren't partners. Their reader checks the sender, and
// drops replays.

// noteForm is the first byte of a note. A sealed frame follows.
const noteForm = 2

// SealNote returns a text as a note, which only the nodes of this cluster can read or make.
func (g *Gossip) SealNote(text []byte) []byte {
	return g.sealer.sealFrame(append(make([]byte, 0, 1+sealOverhead+len(text)), noteForm), text, g.sealer.note)
}

// OpenNote returns the text of a note, or false if the note is forged, damaged or of another cluster.
func (g *Gossip) OpenNote(note []byte) (text []byte, ok bool) {
	if len(note) == 0 || note[0] != noteForm {
		return nil, false
	}
	text, err := g.sealer.openFrame(slices.Clone(note[1:]), g.sealer.note)
	return text, err == nil
}

// SendNote sends a note to a node's gossip port. The note may get lost.
func (g *Gossip) SendNote(to netip.AddrPort, note []byte) {
	if tr := g.tr.Load(); tr != nil {
		_, _ = tr.Transport.WriteTo(note, to.String())
	}
}

// OnNote adds a function that gets the text of each note that arrives at the gossip port. It must not block.
func (g *Gossip) OnNote(read func(text []byte)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	readers := []func([]byte){read}
	if others := g.onNote.Load(); others != nil {
		readers = append(readers, *others...)
	}
	g.onNote.Store(&readers)
}

// note passes a packet to the readers of notes, and reports whether it was a valid note.
func (g *Gossip) note(packet []byte) bool {
	text, ok := g.OpenNote(packet)
	if readers := g.onNote.Load(); ok && readers != nil {
		for _, read := range *readers {
			read(text)
		}
	}
	return ok
}
