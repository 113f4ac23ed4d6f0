package ingress

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/spec"
)

// TestFreeSourcePorts: whatever is published, no free range has a published port, and tasks get the
// largest range that there is, or one that is large enough.
func TestFreeSourcePorts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := &builder{State: &State{}, taken: map[sourcePortsKey]takenPorts{}}
		var taken [1 << 16]bool
		for range rapid.IntRange(0, 6).Draw(t, "ranges") {
			first, step := rapid.IntRange(1, 65535).Draw(t, "first"), rapid.SampledFrom([]int{1, 1, 300}).Draw(t, "step")
			for p, last := first, rapid.SampledFrom([]int{first, first + 500, 65535}).Draw(t, "last"); p <= min(last, 65535); p += step {
				taken[p] = true
				b.take("", false, spec.UDP, uint16(p))
			}
		}
		b.sourcePorts()
		o, limited := b.Get(SourcePorts{}.Key()).(SourcePorts)
		if limited != slices.Contains(taken[32768:], true) || o.Ranges(spec.TCP) != nil {
			t.Fatalf("wanted: %t: %v", limited, o)
		}
		kept, spare := o.Free(spec.UDP)
		for _, r := range append(kept, spare) {
			if r.size() > 0 && slices.Contains(taken[r.First:int(r.Last)+1], true) {
				t.Fatalf("%v has a port of %v", r, o)
			}
		}
		longest, run := 0, 0
		for p := range taken {
			if run++; taken[p] || !highPorts.Has(uint16(p)) && !lowPorts.Has(uint16(p)) {
				run = 0
			}
			longest = max(longest, run)
		}
		if spare.size() < min(longest, minSpare) {
			t.Fatalf("%v is too small: %d ports in a row are free", spare, longest)
		}
	})
	for taken, want := range map[string]string{
		"udp:51820-51820":                 "[{51821 65535}] {32768 51819}",
		"udp:20000-20000 udp:32768-65535": "[] {20001 29999}",
		"udp:16384-65535":                 "[] {0 0}",
	} {
		if got := fmt.Sprint(SourcePorts{Taken: taken}.Free(spec.UDP)); got != want {
			t.Errorf("%s leaves %s, want %s", taken, got, want)
		}
	}
}
