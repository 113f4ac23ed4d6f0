package nft

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
)

// TestSlots: whatever the weights, each address has its share of the slots; and of clients that
// are balanced by a hash, only as many move as have to when an address leaves.
func TestSlots(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 0))
	for round := range 60 {
		shares, total := make([]Share, 1+r.IntN(30)), 0
		for i := range shares {
			shares[i] = Share{netip.AddrFrom4([4]byte{10, 0, byte(round), byte(i)}), 1}
			if round%2 == 1 {
				shares[i].Weight += r.IntN(20)
			}
			total += shares[i].Weight
		}
		count := func(slots []netip.Addr) map[netip.Addr]int {
			out := map[netip.Addr]int{}
			for _, a := range slots {
				out[a]++
			}
			return out
		}
		turn, hash := Slots(InTurn, shares), Slots(ByClient, shares)
		n, h := count(turn), count(hash)
		for _, s := range shares {
			if n[s.Addr] != s.Weight {
				t.Errorf("%s of weight %d has %d of %d slots", s.Addr, s.Weight, n[s.Addr], total)
			}
			if want := s.Weight * len(hash) / total; h[s.Addr] < want-s.Weight || h[s.Addr] > want+s.Weight+1 {
				t.Errorf("%s of weight %d has %d of %d hashed slots, want about %d", s.Addr, s.Weight, h[s.Addr], len(hash), want)
			}
		}
		if len(shares) < 2 {
			continue
		}
		gone := r.IntN(len(shares))
		after := Slots(ByClient, slices.Delete(slices.Clone(shares), gone, gone+1))
		moved := 0
		for i, a := range hash {
			if a != shares[gone].Addr && after[i] != a {
				moved++
			}
		}
		if moved > len(hash)/5 {
			t.Errorf("%d of %d slots of %d addresses moved, though their address stayed", moved, len(hash), len(shares))
		}
	}
	if got := Slots(InTurn, []Share{{netip.MustParseAddr("10.0.0.1"), 2}, {netip.MustParseAddr("10.0.0.2"), 1}, {netip.MustParseAddr("10.0.0.3"), 1}}); got[0] == got[1] || got[1] == got[2] {
		t.Errorf("the slots of one address are in a row: %v", got)
	}
}
