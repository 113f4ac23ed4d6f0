// Package treesync makes a directory the same as one on another machine, in rounds that send only what has changed.
// The source may change during all rounds but the last.
//
// In a round the [Receiver] lists its files, with a hash of each block. [Send] then walks the source, and sends the
// blocks that differ. It doesn't read a file whose inode hasn't changed since the receiver got it. The receiver reads
// back what it writes, and compares each file's hashes with the sender's.
//
// Owners, modes, times, hard and symbolic links, devices, holes and extended attributes are kept. Neither side
// follows a link, and no name leads out of the directory.
package treesync

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"golang.org/x/sys/unix"
)

const (
	blockSize = 128 << 10
	pageSize  = 4 << 10 // of the smallest hole
	// MaxDepth is how deep directories may be nested.
	MaxDepth = 1000
	// maxList bounds the receiver's list, in bytes. That is enough for 10 TB, or for 10 million files.
	maxList = 4 << 30
)

// hash is the start of a block's SHA-256. The zero value matches no block.
type hash [16]byte

func hashOf(b []byte) hash {
	sum := sha256.Sum256(b)
	return hash(sum[:len(hash{})])
}

// blocks has the hashes of a file's blocks by their number. Holes have none.
type blocks map[int64]hash

const packedSize = 8 + len(hash{})

func (b blocks) pack() []byte {
	out := make([]byte, 0, len(b)*packedSize)
	for _, i := range slices.Sorted(maps.Keys(b)) {
		h := b[i]
		out = append(binary.BigEndian.AppendUint64(out, uint64(i)), h[:]...)
	}
	return out
}

func unpack(packed []byte) blocks {
	out := make(blocks, len(packed)/packedSize)
	for ; len(packed) >= packedSize; packed = packed[packedSize:] {
		out[int64(binary.BigEndian.Uint64(packed))] = hash(packed[8:packedSize])
	}
	return out
}

// stamp changes whenever a file does. The zero value matches no file.
type stamp struct {
	Inode        uint64
	Size         int64
	Ctime, Mtime unix.Timespec
}

func stampOf(st *unix.Stat_t) stamp { return stamp{st.Ino, st.Size, st.Ctim, st.Mtim} }

// listed is a regular file that the receiver has. One without a path ends the list.
type listed struct {
	Path   string
	Stamp  stamp
	Blocks []byte
	// Measure, at the end of the list, asks for the size of the source.
	Measure bool
}

// Kinds of an [entry].
const (
	kindTotal    = iota + 1 // Size bytes are on the source's disk
	kindProgress            // Size of them have been handled
	kindEnter               // the entries up to kindLeave are in the directory Name; the first one is the root
	kindLeave               // the directory has Meta, and no other names than those sent
	kindSame                // the file Name is as the receiver has it
	kindLink                // Name is a hard link to the path Target
	kindSpecial             // Name is a symbolic link to Target, a device, a pipe or a socket
	kindFile                // the entries up to kindEnd change the regular file Name, of Size bytes
	kindBlock               // Size bytes follow, for the block Index
	kindHole                // the block Index is a hole
	kindEnd                 // the file has Meta, Stamp, and blocks whose packed hashes have the hash Sum
)

// entry is one message of the sender.
type entry struct {
	Kind   int
	Name   string
	Target string
	Size   int64
	Index  int64
	Sparse bool
	Meta   *meta
	Stamp  stamp
	Sum    hash
}
