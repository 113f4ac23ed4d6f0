package volume

import (
	"archive/tar"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"strings"
)

// An export has a checksum of all its bytes. It is a comment on the last entry, which repeats the first: the volume's own
// directory. A comment on the first entry announces it, so that an archive without it counts as damaged. POSIX has other
// programs ignore both comments.
const (
	commentKey   = "comment"
	checksumNote = "shoal.checksum=follows"
	checksumName = "shoal.crc32c="
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// summer passes bytes on, and keeps their checksum.
type summer struct {
	w   io.Writer
	sum uint32
}

func (s *summer) Write(b []byte) (int, error) {
	s.sum = crc32.Update(s.sum, castagnoli, b)
	return s.w.Write(b)
}

func checksumComment(sum uint32) string { return fmt.Sprintf("%s%08x", checksumName, sum) }

// commented returns a copy of a header with a comment.
func commented(h *tar.Header, comment string) *tar.Header {
	out := *h
	out.PAXRecords = map[string]string{commentKey: comment}
	maps.Copy(out.PAXRecords, h.PAXRecords)
	return &out
}

// writeChecksum adds the last entry.
func (e *exporter) writeChecksum(written *summer) error {
	if err := e.tw.Flush(); err != nil || e.top == nil {
		return err
	}
	return e.tw.WriteHeader(commented(e.top, checksumComment(written.sum)))
}

// verifier follows the entries of an archive. An archive of another program, or of an older version, has no checksum.
type verifier struct{ awaited bool }

// check reports whether an entry is only the checksum. before is the archive's reader as it was after the data of the
// entry before.
func (v *verifier) check(h *tar.Header, before counter) (isChecksum bool, err error) {
	comment := h.PAXRecords[commentKey]
	v.awaited = v.awaited || comment == checksumNote
	if !strings.HasPrefix(comment, checksumName) {
		return false, nil
	}
	padding := -before.n & (blockSize - 1)
	if comment != checksumComment(crc32.Update(before.sum, castagnoli, empty[:padding])) {
		return true, damaged("its checksum is wrong")
	}
	v.awaited = false
	return true, nil
}

// end fails if an announced checksum hasn't come.
func (v *verifier) end() error {
	if v.awaited {
		return damaged("its checksum is missing")
	}
	return nil
}

func damaged(why string) error {
	return fmt.Errorf("%w: %s, so it has changed since the export: use another copy. "+
		"To import it as it is, unpack it with tar, and pack it again", ErrArchive, why)
}
