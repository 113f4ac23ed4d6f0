package host

import (
	"net/netip"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/evidence"
	"github.com/shoalnet/shoal/spec"
)

func wordsOf(addr string) [4]uint32 {
	b := netip.MustParseAddr(addr).As16()
	var words [4]uint32
	copy(unsafe.Slice((*byte)(unsafe.Pointer(&words)), len(b)), b[:])
	return words
}

func TestDecode(t *testing.T) {
	place := &evidence.Place{Kind: evidence.InHost}
	d := decoder{boot: time.Unix(1e9, 0), places: map[uint32]*evidence.Place{7: place}, reasons: map[uint32]string{8: "NETFILTER_DROP"}}
	r := watchSighting{At: uint64(time.Second), Netns: 7, Kind: uint8(evidence.Dropped), Reason: 8, Device: [16]uint8{'e', 0xff}}
	r.Tuple = watchTuple{Src: wordsOf("10.0.1.9"), Dst: wordsOf("fd00::3"), SrcPort: 40000, DstPort: 80, Protocol: unix.IPPROTO_TCP}
	report := unsafe.Slice((*byte)(unsafe.Pointer(&r)), sightingSize)
	want := evidence.Sighting{
		At: time.Unix(1e9+1, 0), Place: place, Device: "e?", Protocol: spec.TCP, Kind: evidence.Dropped, Code: "NETFILTER_DROP",
		Src: netip.MustParseAddrPort("10.0.1.9:40000"), Dst: netip.MustParseAddrPort("[fd00::3]:80"),
	}
	if got, ok := d.decode(report); !ok || got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if _, ok := d.decode(report[:sightingSize-1]); ok {
		t.Error("a short report is a sighting")
	}
	r.Netns++
	if _, ok := d.decode(report); ok {
		t.Error("a report of an unknown namespace is a sighting")
	}
}

func TestICMPErrors(t *testing.T) {
	for _, tc := range []struct {
		v6          bool
		typeAndCode uint32
		want        string
	}{
		{false, 0x300, evidence.NoRoute},
		{true, 0x300, "TTL exceeded"},
		{false, 0x304, evidence.TooBig},
		{true, 0x200, evidence.TooBig},
		{false, 0x200, "type 2, code 0"},
		{true, 0x304, "type 3, code 4"},
	} {
		if got := icmpError(tc.v6, tc.typeAndCode); got != tc.want {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}
