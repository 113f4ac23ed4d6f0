package ipvs

import "testing"

func TestTableBits(t *testing.T) {
	for memory, want := range map[uint64]int{0: 14, 1000 << 20: 16, 3900 << 20: 18, 1 << 40: 20} {
		if got := tableBits(memory); got != want {
			t.Errorf("%d MiB: %d bits, want %d", memory>>20, got, want)
		}
	}
}
