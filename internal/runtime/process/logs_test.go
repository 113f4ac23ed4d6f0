package process

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/runtime"
)

// TestTailCountsLines: the last lines of an output are whole, however many pieces they have
// and whatever the other stream writes between these.
func TestTailCountsLines(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		var all []runtime.LogLine
		var lineOf []int // by piece
		lines, open := 0, map[bool]int{}
		for range 1 + r.IntN(30) {
			stderr, size := r.IntN(3) == 0, r.IntN(3)
			if r.IntN(2) == 0 {
				size = maxLogLine
			}
			line, goesOn := open[stderr]
			if !goesOn {
				lines++
				line = lines
			}
			delete(open, stderr)
			if size == maxLogLine {
				open[stderr] = line
			}
			all, lineOf = append(all, runtime.LogLine{Stderr: stderr, Line: make([]byte, size)}), append(lineOf, line)
		}
		most := r.IntN(6)
		var got tailLines
		for _, l := range all {
			got.add(l, most)
		}
		var want []int
		for i, line := range lineOf {
			if line > lines-most {
				want = append(want, len(all[i].Line))
			}
		}
		var sizes []int
		for _, p := range got.pieces {
			sizes = append(sizes, len(p.Line))
		}
		if !slices.Equal(sizes, want) {
			t.Fatalf("seed %d: the last %d of %d lines have pieces %v, want %v", seed, most, lines, sizes, want)
		}
	}
}
