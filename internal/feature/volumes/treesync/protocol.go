// Package treesync makes a directory the same as one on another machine, in rounds that send only what has changed.
// The copy is of one moment after a round during which the source has stood still.
//
// The first round compares. The [Receiver] lists its files, with a hash of each block. The [Source] then walks its
// directory, and sends the blocks that differ. The receiver reads back what it writes, and compares each file's hashes
// with the sender's.
//
// Later rounds follow. The source remembers what it has sent, and sends the changed names and pages. On ext4 the kernel
// tells it which these are. Elsewhere it looks at each file, and skips one only if nobody had it open for writing in
// the round before, and its inode hasn't changed since. A receiver can apply such a round again after a crash.
//
// With Shoal 1.1 on either side, each round compares.
//
// Owners, modes, times, hard and symbolic links, devices, holes, extended attributes and inode flags are kept, or the
// round fails. Neither side follows a link, and no name leads out of the directory.
package treesync

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/inodeflags"
)

const (
	blockSize = 128 << 10
	pageSize  = 4 << 10 // of the smallest hole
	// MaxDepth is how deep directories may be nested.
	MaxDepth = 1000
	// maxList bounds the receiver's list, in bytes. That is enough for 10 TB, or for 10 million files.
	maxList = 4 << 30
)

// hash identifies the bytes of a block. The zero value matches no block.
type hash [16]byte

// hashOf returns the start of the SHA-256.
func hashOf(b []byte) hash {
	sum := sha256.Sum256(b)
	return hash(sum[:len(hash{})])
}

// keyedHash returns a function that computes GMAC, which is several times as fast as SHA-256. Only the two sides know
// the key and see the hashes, so nobody can choose two blocks that have the same. It returns hashOf where the process's
// FIPS mode forbids GMAC.
func keyedHash(key []byte) (_ func([]byte) hash, keyed bool) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return hashOf, false
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		return hashOf, false
	}
	nonce := make([]byte, gcm.NonceSize())
	return func(b []byte) hash { return hash(gcm.Seal(nil, nonce, nil, b)) }, true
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

// atRest returns the stamp of a file that nobody has open for writing. Only such a stamp proves that the file stays as
// it is, because a write sets the times when it begins. Its size is negative, because receivers of 1.1.0 keep no
// other stamps.
func atRest(st *unix.Stat_t) stamp { return stamp{st.Ino, ^st.Size, st.Ctim, st.Mtim} }

// listed is a regular file that the receiver has. One without a path ends the list.
type listed struct {
	Path   string
	Stamp  stamp
	Blocks []byte
	// Measure, at the end of the list, asks for the size of the source.
	Measure bool
	// Key, at the end of the list, is that of the hashes.
	Key []byte
}

// Kinds of an [entry].
const (
	kindTotal    = iota + 1 // the source's files have Size bytes, and take Disk
	kindProgress            // Size of them have been handled
	kindEnter               // the entries up to kindLeave are in the directory Name; the first one is the root
	kindLeave               // the directory has Meta, and no other names than those sent
	kindSame                // the file Name is as the receiver has it
	kindLink                // Name is a hard link to the path Target, which is first put aside as Index if that is set
	kindSpecial             // Name is a symbolic link to Target, a device, a pipe or a socket
	kindFile                // the entries up to kindEnd change the regular file Name, of Size bytes
	kindBlock               // Size bytes follow, for the block Index
	kindHole                // the block Index is a hole
	kindEnd                 // the file has Meta, Stamp, and blocks whose packed hashes have the hash Sum

	// Only in rounds that follow.
	kindRemove // Name is put aside as the number Index, until the round's end
	kindPages  // Size bytes follow, for the offset Index
	kindZeros  // Size bytes at the offset Index are zeros
	kindCheck  // Size bytes at the offset Index should have the hash Sum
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
	Disk   usage
	Flags  inodeflags.Flags // of kindEnter and kindFile
	// Fresh is set for a file or directory that the receiver lacks.
	Fresh bool
	// Partial is set for a directory whose other names stay, and for a special file that only gets Meta.
	Partial bool
	// Aside is set if Target is among what was put aside.
	Aside bool
	// Locks, at the end of the root, has the flags that the complete copy gets, by path.
	Locks Locks
	// The first entry of a round that compares is of kindProgress. It says whether the hashes use the receiver's key, and whether the round
	// is the last.
	Keyed, Last bool
}
