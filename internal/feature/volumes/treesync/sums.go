package treesync

import (
	"encoding/binary"
	"hash/maphash"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	pagesPerBlock = blockSize / pageSize
	// minSummed is the size below which a file has no sums. Each of its pages is sent that may have changed.
	minSummed = 64 << 10
	toTheEnd  = 1 << 62
)

// blockSums has a hash of each page of a block, as the receiver has it. 0 matches no page.
type blockSums [pagesPerBlock * 8]byte

func (b *blockSums) get(page int64) uint64 { return binary.NativeEndian.Uint64(b[page*8:]) }

func (b *blockSums) set(page int64, sum uint64) { binary.NativeEndian.PutUint64(b[page*8:], sum) }

// pageSums keeps the blockSums of all files in a file without a name: they take 2 MB for each GB. An object has their
// places, by the numbers of its blocks. What can't be stored counts as unknown. It is safe for concurrent use.
type pageSums struct {
	seed maphash.Seed
	file *os.File // nil: none are kept

	mu     sync.Mutex
	free   []uint32
	places uint32
}

func newPageSums(dir string) *pageSums {
	s := &pageSums{seed: maphash.MakeSeed()}
	if dir == "" {
		return s
	}
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		fd, err = unix.MemfdCreate("sums", unix.MFD_CLOEXEC)
	}
	if err == nil {
		s.file = os.NewFile(uintptr(fd), "sums")
	}
	return s
}

func (s *pageSums) of(page []byte) uint64 { return maphash.Bytes(s.seed, page) | 1 }

func (s *pageSums) read(o *object, block int64) (sums blockSums) {
	s.mu.Lock()
	place, ok := o.sums[block]
	s.mu.Unlock()
	if !ok {
		return sums
	}
	if _, err := s.file.ReadAt(sums[:], int64(place)*int64(len(sums))); err != nil {
		return blockSums{}
	}
	return sums
}

func (s *pageSums) write(o *object, block int64, sums *blockSums) {
	if s.file == nil {
		return
	}
	if _, err := s.file.WriteAt(sums[:], int64(s.place(o, block))*int64(len(sums))); err != nil {
		s.forget(o, block*blockSize, (block+1)*blockSize)
	}
}

func (s *pageSums) place(o *object, block int64) uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	place, ok := o.sums[block]
	if ok {
		return place
	}
	if last := len(s.free) - 1; last >= 0 {
		place, s.free = s.free[last], s.free[:last]
	} else {
		place = s.places
		s.places++
	}
	if o.sums == nil {
		o.sums = map[int64]uint32{}
	}
	o.sums[block] = place
	return place
}

// forget drops the sums of the blocks that a part of a file is in.
func (s *pageSums) forget(o *object, from, to int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	drop := func(block int64) {
		if place, ok := o.sums[block]; ok {
			s.free = append(s.free, place)
			delete(o.sums, block)
		}
	}
	first, end := from/blockSize, blockCount(to)
	if end-first <= int64(len(o.sums)) {
		for block := first; block < end; block++ {
			drop(block)
		}
		return
	}
	for block := range o.sums {
		if block >= first && block < end {
			drop(block)
		}
	}
}

// note keeps the sums of a whole block of a file of a size.
func (s *pageSums) note(o *object, size, block int64, data []byte) {
	if s.file == nil || size < minSummed {
		return
	}
	var sums blockSums
	for at := 0; at < len(data); at += pageSize {
		sums.set(int64(at/pageSize), s.of(data[at:min(at+pageSize, len(data))]))
	}
	s.write(o, block, &sums)
}

func (s *pageSums) close() {
	if s.file != nil {
		_ = s.file.Close()
	}
}
