package recordings

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
)

// LabArchive is the name of the file with a release's data directories.
const LabArchive = "lab.tar.zst"

// Files unpacks the labs of all releases into a directory, and returns the paths that match a pattern in a node's data
// directory. It fails if none does. A path is DIRECTORY/RELEASE/CLUSTER/NODE/…, with these clusters:
//
//	own      a manager and a worker, with each kind of object that the release has
//	locked   a manager with autolock, whose store has a Raft snapshot; the file unlock-key opens it
//	mixed    three managers that have passed through all releases up to this one; not every release has it
//
// A cluster's folder has the data directories node1, node2 and so on, and the file snapshot, which the release saved
// shortly before its agents ended. The certificates in them have expired, or will.
func Files(dir, pattern string) ([]string, error) {
	for _, release := range Releases() {
		if err := unpack(release, filepath.Join(dir, release)); err != nil {
			return nil, fmt.Errorf("labs of release %s: %w", release, err)
		}
	}
	paths, err := filepath.Glob(filepath.Join(dir, "*", "*", "node*", pattern))
	if err == nil && len(paths) == 0 {
		err = fmt.Errorf("no recorded data directory has %s", pattern)
	}
	return paths, err
}

func unpack(release, dir string) error {
	archive, err := decompress(path.Join("testdata", release, LabArchive))
	if err != nil {
		return err
	}
	r := tar.NewReader(bytes.NewReader(archive))
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := extract(h, r, filepath.Join(dir, h.Name)); err != nil {
			return err
		}
	}
}

// extract writes a directory or a regular file, and skips other kinds.
func extract(h *tar.Header, content io.Reader, to string) error {
	switch h.Typeflag {
	case tar.TypeDir:
		return os.MkdirAll(to, 0o700)
	case tar.TypeReg:
		b, err := io.ReadAll(content)
		if err != nil {
			return err
		}
		return os.WriteFile(to, b, 0o600)
	}
	return nil
}
