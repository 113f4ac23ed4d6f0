package mesh

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// TestOnlyPiecesOfOnePacketAreJoined: packets 1 and 17 share a slot, and the pieces of a packet may come in any order,
// twice, or never.
func TestOnlyPiecesOfOnePacketAreJoined(t *testing.T) {
	type piece struct {
		id, index, count uint16
		text             string
	}
	for _, c := range []struct {
		name   string
		pieces []piece
		want   string
	}{
		{"in order", []piece{{1, 0, 2, "a"}, {1, 1, 2, "b"}}, "ab"},
		{"backwards", []piece{{1, 3, 4, "d"}, {1, 2, 4, "c"}, {1, 1, 4, "b"}, {1, 0, 4, "a"}}, "abcd"},
		{"two packets in one slot", []piece{{1, 0, 2, "a"}, {17, 1, 2, "Y"}}, ""},
		{"the later of them", []piece{{1, 0, 2, "a"}, {17, 1, 2, "Y"}, {17, 0, 2, "X"}}, "XY"},
		{"two packets in two slots", []piece{{1, 0, 2, "a"}, {2, 0, 2, "X"}, {1, 1, 2, "b"}, {2, 1, 2, "Y"}}, "ab XY"},
		{"one ID with two counts", []piece{{1, 0, 2, "a"}, {1, 1, 3, "Y"}, {1, 2, 3, "Z"}}, ""},
		{"the ID 0", []piece{{0, 0, 2, "a"}, {0, 1, 2, "b"}}, "ab"},
		{"a piece twice", []piece{{1, 0, 2, "a"}, {1, 0, 2, "a"}, {1, 1, 2, "b"}, {1, 1, 2, "b"}}, "ab"},
		{"too many pieces", []piece{{1, 0, 5, "a"}, {1, 1, 5, "b"}, {1, 2, 5, "c"}, {1, 3, 5, "d"}, {1, 4, 5, "e"}}, ""},
		{"an index beyond the count", []piece{{1, 0, 2, "a"}, {1, 2, 2, "c"}}, ""},
		{"the longest piece", []piece{{1, 0, 1, strings.Repeat("a", maxPacket)}}, strings.Repeat("a", maxPacket)},
		{"a longer one", []piece{{1, 0, 1, strings.Repeat("a", maxPacket+1)}}, ""},
	} {
		var a assembler
		var got []string
		for _, p := range c.pieces {
			buffer := []byte(p.text)
			if packet := a.add(header{kindPiece, 2, p.id, p.index<<8 | p.count}, buffer); packet != nil {
				got = append(got, string(packet))
			}
			clear(buffer) // the socket uses it again
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// sink keeps packets.
type sink [][]byte

func (s *sink) Send(_ Place, head, body []byte) { *s = append(*s, slices.Concat(head, body)) }

func TestSplitPacketsFitAndJoin(t *testing.T) {
	var sender, receiver assembler
	ids := map[uint16]bool{}
	for size, count := range map[int]int{93: 2, 184: 2, 185: 3, 368: 4, 369: 0} {
		packet := make([]byte, size)
		for i := range packet {
			packet[i] = byte(i)
		}
		var pieces sink
		var joined []byte
		sender.split(&pieces, &route{size: 100}, 1, packet)
		for i, p := range pieces {
			h, _ := readHeader(p)
			if joined = receiver.add(h, p[headerSize:]); len(p) > 100 || ids[h.to] != (i > 0) {
				t.Errorf("piece %d of %d bytes has %d bytes and the ID %d", i, size, len(p), h.to)
			}
			ids[h.to] = true
		}
		if len(pieces) != count || count > 0 && !bytes.Equal(joined, packet) {
			t.Errorf("%d bytes take %d pieces, want %d; joined, they have %d", size, len(pieces), count, len(joined))
		}
	}
}
