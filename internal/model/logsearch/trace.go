package logsearch

import (
	"math"
	"regexp/syntax"
	"slices"
	"unicode"
	"unicode/utf8"
)

// maxTraces leaves each trace two of the 64 bits.
const maxTraces = 32

// trace has the bytes that can stand in each of some consecutive places. None is a line's end.
type trace [][]byte

// worth says how much some traces narrow a search, in bits. That is as much as the worst of them does.
func worth(traces []trace) float64 {
	if len(traces) == 0 {
		return 0
	}
	least := math.Inf(1)
	for _, t := range traces {
		sum := 0.0
		for _, set := range t[:min(len(t), 64/len(traces))] {
			sum += math.Log2(128 / float64(len(set)))
		}
		least = min(least, sum)
	}
	return least
}

// tracesOf returns traces of which each match of an expression has one, or nil.
func tracesOf(re *syntax.Regexp) []trace {
	if re.Op == syntax.OpAlternate {
		var all []trace
		for _, sub := range re.Sub {
			more := tracesOf(sub)
			all = append(all, more...)
			if more == nil || len(all) > maxTraces {
				return nil
			}
		}
		return all
	}
	var w walker
	w.walk(re)
	w.endRun()
	return w.best
}

// walker goes through what an expression needs one after the other, and keeps the best traces.
type walker struct {
	run  trace
	best []trace
}

func (w *walker) offer(traces []trace) {
	if worth(traces) > worth(w.best) {
		w.best = traces
	}
}

func (w *walker) endRun() {
	if len(w.run) > 0 {
		w.offer([]trace{w.run})
	}
	w.run = nil
}

// add continues the run with a place, or ends it if the place has no bytes.
func (w *walker) add(set []byte) {
	set = slices.DeleteFunc(set, func(b byte) bool { return b == '\n' })
	if len(set) == 0 {
		w.endRun()
		return
	}
	w.run = append(w.run, set)
}

func (w *walker) walk(re *syntax.Regexp) {
	switch re.Op {
	case syntax.OpConcat, syntax.OpCapture:
		for _, sub := range re.Sub {
			w.walk(sub)
		}
	case syntax.OpLiteral:
		for _, r := range re.Rune {
			w.literal(r, re.Flags&syntax.FoldCase != 0)
		}
	case syntax.OpCharClass:
		w.add(asciiClass(re.Rune))
	case syntax.OpPlus: // its first time ends a run, and its last one begins another
		w.walk(re.Sub[0])
		w.endRun()
		if op := re.Sub[0].Op; op == syntax.OpCharClass || op == syntax.OpLiteral {
			w.walk(re.Sub[0])
		}
	case syntax.OpAlternate:
		w.endRun()
		w.offer(tracesOf(re))
	case syntax.OpBeginLine, syntax.OpEndLine, syntax.OpBeginText, syntax.OpEndText, syntax.OpWordBoundary, syntax.OpNoWordBoundary:
	default:
		w.endRun()
	}
}

// literal adds a character. Package regexp takes an invalid byte for U+FFFD.
func (w *walker) literal(r rune, folds bool) {
	switch {
	case r == utf8.RuneError, folds && r >= utf8.RuneSelf:
		w.endRun()
	case folds:
		w.add(slices.Compact([]byte{byte(unicode.ToLower(r)), byte(unicode.ToUpper(r))}))
	default:
		for _, b := range utf8.AppendRune(nil, r) {
			w.add([]byte{b})
		}
	}
}

// Without regard to case, K and S would also match these.
const kelvinSign, longS = '\u212a', '\u017f'

// asciiClass returns the bytes of a class, or nil if it has characters of several bytes.
func asciiClass(ranges []rune) (set []byte) {
	for r := range slices.Chunk(ranges, 2) {
		if r[0] == r[1] && (r[0] == kelvinSign || r[0] == longS) {
			continue
		}
		if r[1] >= utf8.RuneSelf {
			return nil
		}
		for b := r[0]; b <= r[1]; b++ {
			set = append(set, byte(b))
		}
	}
	return set
}
