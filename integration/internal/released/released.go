// Package released has what the tests of compatibility know of Shoal's releases: their files, and the differences from
// them that are accepted.
package released

import (
	_ "embed" // for accepted.txt
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/shoalnet/shoal/internal/testkit/versionstest"
)

// WithUsers are the releases on which a day can be played. The older ones have no users.
var WithUsers = []string{versionstest.BeforeMesh, versionstest.BeforeOne, versionstest.LastReleased}

// WithScenarios are the releases that have scenarios and days of their own.
var WithScenarios = []string{versionstest.BeforeOne, versionstest.LastReleased}

// Unpack writes some files and directories of a release into dir.
func Unpack(release, dir string, paths ...string) error {
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return fmt.Errorf("find the repository: %w", err)
	}
	archive := filepath.Join(dir, "release.tar")
	for _, argv := range [][]string{
		append([]string{"git", "-C", strings.TrimSpace(string(root)), "archive", "-o", archive, release}, paths...),
		{"tar", "-x", "-C", dir, "-f", archive},
	} {
		if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("unpack %s: %w: %s", release, err, out)
		}
	}
	return os.Remove(archive)
}

//go:embed accepted.txt
var accepted string

// Difference is an entry of accepted.txt.
type Difference struct {
	Harm  string // of the old result
	Where string // "day", or the name of a scenario
	Old   string // a line of that scenario, or a pattern for a day's difference
	New   string // the line that replaces it
}

// Accepted returns the accepted differences from a release.
func Accepted(release string) ([]Difference, error) { return parse(accepted, release) }

func parse(text, release string) (out []Difference, _ error) {
	harm := ""
	for line := range strings.Lines(text) {
		entry := strings.TrimSpace(line)
		switch head, change, ok := strings.Cut(entry, ": "); {
		case entry == "" || entry[0] == '#':
		case line[0] != ' ':
			harm = entry
		case !ok || harm == "" || len(strings.Fields(head)) != 2:
			return nil, fmt.Errorf("accepted.txt: %q: write RELEASE WHERE: DIFFERENCE, below the harm of the old result", entry)
		case strings.Fields(head)[0] == release:
			old, now, _ := strings.Cut(change, " =>")
			out = append(out, Difference{harm, strings.Fields(head)[1], old, strings.TrimSpace(now)})
		}
	}
	return out, nil
}
