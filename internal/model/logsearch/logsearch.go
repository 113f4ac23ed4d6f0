// Package logsearch finds the lines that match a regular expression. Package regexp is slow on long texts, so a Finder
// first looks for traces: short runs of bytes of which each match has one.
package logsearch

import (
	"bytes"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
)

const maxPattern = 4096 // bytes

// Pattern is a regular expression. A nil Pattern matches each line.
type Pattern struct {
	re     *regexp.Regexp
	traces []trace // nil: each line has to be tried

	// For the Shift-And algorithm, each place in a trace is a bit. fits has those that a byte can take.
	fits        [256]uint64
	first, last uint64
}

// Compile returns nil for an empty expression.
func Compile(expression string) (*Pattern, error) {
	if expression == "" {
		return nil, nil
	}
	if len(expression) > maxPattern {
		return nil, fmt.Errorf("the pattern has more than %d bytes", maxPattern)
	}
	re, err := regexp.Compile(expression)
	if err != nil {
		return nil, fmt.Errorf("%w: write \\ before a character that stands for itself", err)
	}
	tree, _ := syntax.Parse(expression, syntax.Perl) // it has just been parsed
	p := &Pattern{re: re, traces: tracesOf(tree.Simplify())}
	bit := uint64(1)
	for i, t := range p.traces {
		t = t[:min(len(t), 64/len(p.traces))]
		p.traces[i], p.first, p.last = t, p.first|bit, p.last|bit<<(len(t)-1)
		for _, set := range t {
			for _, b := range set {
				p.fits[b] |= bit
			}
			bit <<= 1
		}
	}
	return p, nil
}

// Match reports whether a line matches.
func (p *Pattern) Match(line []byte) bool {
	if p == nil {
		return true
	}
	return (p.traces == nil || p.scan(line) >= 0) && p.re.Match(line)
}

// scan returns where the first trace in a text ends, or -1.
func (p *Pattern) scan(text []byte) int {
	state, first, last := uint64(0), p.first, p.last
	for i, b := range text {
		state = (state<<1 | first) & p.fits[b]
		if state&last != 0 {
			return i
		}
	}
	return -1
}

// Finder skips the lines of a block that can't match. It is not safe for concurrent use.
type Finder struct {
	p    *Pattern
	text []byte

	blocks int
	rare   []byte // each trace has one of these; empty: they are too common to look for
	next   []int  // where each comes next; -1: not known
}

// Finder returns a Finder without a block.
func (p *Pattern) Finder() *Finder {
	if p == nil || p.traces == nil {
		return &Finder{}
	}
	return &Finder{p: p}
}

const (
	sampleBytes, sampleEvery = 8 << 10, 64 // blocks
	// Up to maxRare bytes are looked for, if they come once in minGap bytes together.
	maxRare, minGap = 8, 150
)

// Reset begins a block of whole lines.
func (f *Finder) Reset(block []byte) {
	if f.p == nil {
		return
	}
	if f.blocks%sampleEvery == 0 {
		f.rare = f.p.rareIn(block[:min(len(block), sampleBytes)])
	}
	f.text, f.blocks, f.next = block, f.blocks+1, f.next[:0]
	for range f.rare {
		f.next = append(f.next, -1)
	}
}

// rareIn returns the bytes of each trace's place that a sample has least often, or nil if that is too often.
func (p *Pattern) rareIn(sample []byte) (rare []byte) {
	var counts [256]int
	for _, b := range sample {
		counts[b]++
	}
	cost := func(set []byte) (n int) {
		for _, b := range set {
			n += counts[b] + 1
		}
		return n
	}
	for _, t := range p.traces {
		rare = append(rare, slices.MinFunc(t, func(a, b []byte) int { return cost(a) - cost(b) })...)
	}
	slices.Sort(rare)
	rare = slices.Compact(rare)
	if len(rare) > maxRare || (cost(rare)-len(rare))*minGap > len(sample) {
		return nil
	}
	return rare
}

// Skip returns how many of the block's last bytes, which begin with a line, belong to lines that don't match.
func (f *Finder) Skip(left int) int {
	if f.p == nil || left == 0 {
		return 0
	}
	from := len(f.text) - left
	hit := f.find(from)
	if hit < 0 {
		return left
	}
	return bytes.LastIndexByte(f.text[from:hit], '\n') + 1
}

// find returns a place in the next trace from an offset on, or -1.
func (f *Finder) find(from int) int {
	if len(f.rare) == 0 {
		if at := f.p.scan(f.text[from:]); at >= 0 {
			return from + at
		}
		return -1
	}
	reach := len(slices.MaxFunc(f.p.traces, func(a, b trace) int { return len(a) - len(b) }))
	for at := f.nextRare(from); at < len(f.text); at = f.nextRare(at + 1) {
		begin := max(at-reach+1, from)
		if end := f.p.scan(f.text[begin:min(at+reach, len(f.text))]); end >= 0 {
			return begin + end
		}
	}
	return -1
}

// nextRare returns the place of the next rare byte from an offset on, or the block's length.
func (f *Finder) nextRare(from int) int {
	first := len(f.text)
	for i, b := range f.rare {
		if f.next[i] < from {
			f.next[i] = len(f.text)
			if at := bytes.IndexByte(f.text[from:], b); at >= 0 {
				f.next[i] = from + at
			}
		}
		first = min(first, f.next[i])
	}
	return first
}
