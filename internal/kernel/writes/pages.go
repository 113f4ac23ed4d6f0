package writes

import (
	"iter"
	"maps"
	"math/bits"
	"slices"
)

// PageSize is the unit of [Pages], in bytes.
const PageSize = 4 << 10

const (
	toTheEnd = 1 << 62
	perWord  = 64
	// maxLength is the longest part of a file that is noted page by page. A longer one counts up to the file's end.
	maxLength = 4 << 30
)

// Pages is a set of a file's pages. The zero value is empty.
type Pages struct {
	words map[int64]uint64
	tail  bool  // it has all pages from rest on
	rest  int64 // a page's number
}

// Empty reports whether the set has no page.
func (p *Pages) Empty() bool { return len(p.words) == 0 && !p.tail }

// Has reports whether the set has the page of a byte.
func (p *Pages) Has(offset int64) bool {
	page := offset / PageSize
	return p.tail && page >= p.rest || p.words[page/perWord]>>(page%perWord)&1 != 0
}

// Add adds the pages that some bytes are in.
func (p *Pages) Add(offset, length int64) {
	if length > maxLength {
		p.AddFrom(offset)
		return
	}
	for page, end := offset/PageSize, (offset+length+PageSize-1)/PageSize; page < end && length > 0; {
		count := min(end-page, perWord-page%perWord)
		p.addWord(page/perWord, ^uint64(0)>>(perWord-count)<<(page%perWord))
		page += count
	}
}

func (p *Pages) addWord(index int64, word uint64) {
	if p.words == nil {
		p.words = map[int64]uint64{}
	}
	p.words[index] |= word
}

// AddFrom adds all pages from that of a byte on.
func (p *Pages) AddFrom(offset int64) {
	if page := offset / PageSize; !p.tail || page < p.rest {
		p.tail, p.rest = true, page
	}
}

// AddAll adds the pages of another set.
func (p *Pages) AddAll(o *Pages) {
	for index, word := range o.words {
		p.addWord(index, word)
	}
	if o.tail {
		p.AddFrom(o.rest * PageSize)
	}
}

// Spans yields the offset and the end of each run of pages, in their order, within a file of a size.
func (p *Pages) Spans(size int64) iter.Seq2[int64, int64] {
	return func(yield func(int64, int64) bool) {
		var from, to int64 // the run that may still grow
		add := func(offset, end int64) bool {
			if offset > to {
				if from < to && !yield(from, to) {
					return false
				}
				from = offset
			}
			to = max(to, end)
			return true
		}
		limit := size
		if p.tail {
			limit = min(size, p.rest*PageSize)
		}
		for _, index := range slices.Sorted(maps.Keys(p.words)) {
			for word := p.words[index]; word != 0; word &= word - 1 {
				offset := (index*perWord + int64(bits.TrailingZeros64(word))) * PageSize
				if offset < limit && !add(offset, min(offset+PageSize, size)) {
					return
				}
			}
		}
		if limit < size && !add(limit, size) {
			return
		}
		if from < to {
			yield(from, to)
		}
	}
}
