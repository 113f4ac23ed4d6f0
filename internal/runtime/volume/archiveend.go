package volume

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
)

const blockSize = 512

// checkEnd reads what follows the two empty blocks that end an archive of so many bytes. A crash or a failed download
// leaves zeros in a file, and these look like that end, too.
func checkEnd(rest *bufio.Reader, size int64) error {
	var filler int64
	onlyZeros := true
	for {
		block, err := rest.Peek(blockSize)
		if !bytes.Equal(block, empty[:len(block)]) {
			if onlyZeros = false; len(block) == blockSize && isHeader(block) {
				return fmt.Errorf("%w: more files follow its end at byte %d, so it is damaged, or it is several archives", ErrArchive, size)
			}
		}
		n, _ := rest.Discard(len(block)) // they are in its buffer
		filler += int64(n)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
	}
	if onlyZeros && !fillsRecord(filler, size+filler) {
		return fmt.Errorf("%w: its last %d bytes are zeros, as after a crash or a failed download: use another copy. "+
			"If you know that it is whole, unpack it with tar, and pack it again", ErrArchive, filler+2*blockSize)
	}
	return nil
}

// fillsRecord reports whether tar or dd can have added so many zeros, to fill the last record of a file.
func fillsRecord(filler, total int64) bool {
	const usual, ofTapes = 20 * blockSize, 126 * blockSize
	powerOfTwo := total & -total
	return filler < usual || filler < ofTapes && total%ofTapes == 0 || filler < powerOfTwo
}

// isHeader reports whether a block is the header of a file or of its attributes.
func isHeader(block []byte) bool {
	if !bytes.HasPrefix(block[257:], []byte("ustar")) {
		return false
	}
	_, err := tar.NewReader(bytes.NewReader(block)).Next()
	return !errors.Is(err, tar.ErrHeader)
}
