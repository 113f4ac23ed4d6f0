package mesh

import (
	"context"
	"net/netip"
	"reflect"
	"testing"

	"pgregory.net/rapid"
)

func TestNotesSurvive(t *testing.T) {
	addr := rapid.Custom(func(t *rapid.T) netip.AddrPort {
		ip := netip.AddrFrom4([4]byte{10, 0, 0, rapid.Byte().Draw(t, "host")})
		if rapid.Bool().Draw(t, "v6") {
			ip = netip.AddrFrom16([16]byte{0x20, 1, 15: rapid.Byte().Draw(t, "host")})
		}
		return netip.AddrPortFrom(ip, rapid.Uint16Min(1).Draw(t, "port"))
	})
	rapid.Check(t, func(t *rapid.T) {
		n := note{flags: noteFlags(rapid.Uint16().Draw(t, "flags")), id: rapid.Uint64().Draw(t, "id")}
		if rapid.Bool().Draw(t, "full") {
			n.seen, n.addrs = addr.Draw(t, "seen"), rapid.SliceOfN(addr, 1, MaxEndpoints).Draw(t, "addrs")
		}
		size := rapid.IntRange(0, maxPacket).Draw(t, "size")
		b := n.encode(size)
		if got, ok := decodeNote(b); !ok || len(b) < size || !reflect.DeepEqual(got, n) {
			t.Fatalf("%+v became %+v in %d bytes", n, got, len(b))
		}
	})
}

// mute is a Machine without a network.
type mute struct{}

func (mute) Send(Place, []byte, []byte)   {}
func (mute) Knock(netip.AddrPort, []byte) {}
func (mute) Probe(netip.AddrPort, []byte) {}
func (mute) Source(netip.Addr) netip.Addr { return netip.Addr{} }
func (mute) Greet(int)                    {}
func (mute) Changed()                     {}
func (mute) Dial(context.Context, netip.AddrPort) (Link, error) {
	return nil, context.Canceled
}

// FuzzReceive gives an engine any bytes from a node that it knows: as a packet, and as the content of a note.
func FuzzReceive(f *testing.F) {
	f.Add(note{flags: isCall, addrs: []netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:1")}}.encode(0))
	f.Add(handshakePacket(wgResponse, 1, 2))
	for _, h := range []header{{kindPiece, 2, 7, 1}, {kindCarried, 2, 1, 0}, {kindCarried, 2, 3, 0}, {kindNote, 3, 1, 2}} {
		f.Add(append(h.put(new([headerSize]byte)), handshakePacket(wgInitiation, 1, 0)...))
	}
	nodes := []Node{{Number: 1, Key: Key{1: 1}.Public()}, {Number: 2, Key: Key{1: 2}.Public()}, {Number: 3}}
	from := Place{Addr: netip.MustParseAddrPort("192.0.2.2:2377")}
	sealer, err := pairCipher(Self{Key: Key{1: 2}}, nodes[0].Key)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e := New(Self{Number: 1, Key: Key{1: 1}}, MaxMTU, mute{})
		e.SetNodes(nodes)
		for _, plain := range [][]byte{note{}.encode(0), b} {
			e.Receive(mute{}, sealer.Seal(header{kindNote, 2, 1, 0}.put(new([headerSize]byte)), nil, plain, direction(2, 1)), from)
		}
		if !e.pair(2).isAt(from) {
			t.Fatal("the note wasn't accepted")
		}
		if inner, _ := e.Receive(mute{}, b, from); inner != nil && len(inner) < sealing {
			t.Errorf("WireGuard gets %x", inner)
		}
		if ways := e.Status().Ways; len(ways) > 0 && ways[len(ways)-1].Kind != None {
			t.Errorf("a way without an answer: %+v", ways)
		}
	})
}
