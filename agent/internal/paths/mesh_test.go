package paths

import (
	"net/netip"
	"testing"
	"time"
)

func TestPathOfTheMesh(t *testing.T) {
	s, v := newPathSim(t, 3), pathView(3)
	for i := range v.Peers {
		v.Peers[i].Addr = netip.AddrFrom4([4]byte{240, 85, 0, byte(i + 1)})
	}
	s.p.follow(v)
	s.rtt = 250 * time.Millisecond
	cut := func(d time.Duration) {
		s.run(5*time.Second, pathTick)
		s.loses = func(netip.Addr) bool { return true }
		s.run(d, pathTick)
		s.loses = func(netip.Addr) bool { return false }
	}
	for range 3 {
		cut(6 * time.Second)
	}
	if s.changes != 0 {
		t.Errorf("%d changes of paths that were only repaired", s.changes)
	}
	cut(12 * time.Second)
	if dark, _ := s.p.dark(); len(dark) != 3 {
		t.Errorf("%d of 3 paths are dead after 12 s", len(dark))
	}
}
