// Package recordings holds the data that each release has written, for tests that open it with the current code.
// internal/tools/record writes it, once for each release. A release's folder in testdata has these files:
//
//	commit        the release's commit
//	stories.zst   Raft logs of the stories in internal/tools/record/stories.txt
//	tests.zst     Raft logs of the commands that the release's own tests of internal/state apply
//	lab.zst       the Raft logs that are in lab.tar.zst
//	lab.tar.zst   data directories and snapshot files, from the release's binary on a lab
//
// The logs are text, which zstdcat shows. The keys in them belong to clusters that existed only for the recording.
package recordings

import (
	"embed"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/klauspost/compress/zstd"
)

//go:embed testdata
var files embed.FS

// Releases returns the versions that are recorded, sorted as text.
func Releases() []string {
	folders, _ := files.ReadDir("testdata") // it is embedded
	var out []string
	for _, f := range folders {
		out = append(out, f.Name())
	}
	return out
}

// Logs returns all logs of a release.
func Logs(release string) ([]Log, error) {
	paths, err := fs.Glob(files, path.Join("testdata", release, "*.zst"))
	if err != nil {
		return nil, err
	}
	var out []Log
	for _, p := range slices.DeleteFunc(paths, func(p string) bool { return path.Base(p) == LabArchive }) {
		text, err := decompress(p)
		if err != nil {
			return nil, err
		}
		logs, err := parse(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p, err)
		}
		out = append(out, logs...)
	}
	return out, nil
}

func decompress(path string) ([]byte, error) {
	packed, err := files.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r, err := zstd.NewReader(nil)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return r.DecodeAll(packed, nil)
}
