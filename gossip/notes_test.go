package gossip

import (
	"slices"
	"testing"
)

func TestNotesAreSealed(t *testing.T) {
	of := func(cluster string) *Gossip {
		s, err := newSealer(cluster, Keyring{Keys: []Key{{Secret: make([]byte, KeySize)}}})
		if err != nil {
			t.Fatal(err)
		}
		return &Gossip{sealer: s}
	}
	g, read := of("ours"), []string{}
	g.OnNote(func(text []byte) { read = append(read, string(text)) })
	note := g.SealNote([]byte("hello"))
	others := [][]byte{of("theirs").SealNote([]byte("hello")), g.sealer.sealFrame([]byte{noteForm}, nil, g.sealer.packet)}
	for i := range note {
		changed := slices.Clone(note)
		changed[i] ^= 1
		others = append(others, changed, note[:i])
	}
	for _, packet := range others {
		if g.note(packet) {
			t.Errorf("%x passes as a note", packet)
		}
	}
	if !g.note(note) || !slices.Equal(read, []string{"hello"}) {
		t.Errorf("the reader got %q", read)
	}
}
