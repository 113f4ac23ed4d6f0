// Command record writes the test data of a release into internal/testkit/recordings. Run it as root, at the top of
// the repository, after "make build":
//
//	go run ./internal/tools/record VERSION COMMIT     record a new release
//	go run ./internal/tools/record -only stories      record a changed stories.txt with all releases
//
// It builds each release once, in bin/versions.
package main

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/shoalnet/shoal/internal/testkit/recordings"
)

const (
	ownDir  = "internal/tools/record"
	dataDir = "internal/testkit/recordings/testdata"
)

// parts record the logs of a release, by the name of their file. older are the releases before it.
var parts = map[string]func(r *release, older []*release) ([]recordings.Log, error){
	"lab":     recordLab,
	"stories": recordStories,
	"tests":   recordTests,
}

func main() {
	only := flag.String("only", "", "record only this part: stories, tests or lab")
	flag.Parse()
	if err := run(*only, flag.Arg(0), flag.Arg(1)); err != nil {
		fmt.Fprintln(os.Stderr, "record:", err)
		os.Exit(1)
	}
}

// run records one part or all, of one version or all.
func run(only, version, commit string) error {
	names := slices.Sorted(maps.Keys(parts))
	switch {
	case only == "" && version == "":
		return errors.New("give a version and its commit, or -only PART")
	case only != "" && parts[only] == nil:
		return fmt.Errorf("there is no part %q: use one of %v", only, names)
	case only != "":
		names = []string{only}
	}
	if commit != "" {
		if err := addRelease(version, commit); err != nil {
			return err
		}
	}
	all, err := openReleases()
	if err != nil {
		return err
	}
	if version != "" && find(all, version) == nil {
		return fmt.Errorf("release %s is new: give its commit, too", version)
	}
	for i, r := range all {
		if version != "" && r.version != version {
			continue
		}
		for _, name := range names {
			logs, err := parts[name](r, all[:i])
			if err != nil {
				return fmt.Errorf("%s of %s: %w", name, r.version, err)
			}
			fmt.Printf("%s: %d logs of %s\n", r.version, len(logs), name)
			if err := r.save(name+".zst", recordings.Format(logs)); err != nil {
				return err
			}
		}
	}
	return nil
}

// save compresses a file into the release's folder. A state differs little from the one before, so it takes few bytes.
func (r *release) save(name string, content []byte) error {
	w, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err != nil {
		return err
	}
	defer w.Close()
	return os.WriteFile(filepath.Join(dataDir, r.version, name), w.EncodeAll(content, nil), 0o644)
}
