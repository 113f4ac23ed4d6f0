// Package released has what the tests of compatibility know of Shoal's last release: its files, and the differences from
// it that are accepted.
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

// Unpack writes some files and directories of the release into dir.
func Unpack(dir string, paths ...string) error {
	const release = versionstest.Commit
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
	Where string // the name of a scenario, "day-" and a seed, or Upgrade
	Old   string // a line of that scenario or day, or empty for all of it; with Upgrade a pattern
	New   string // the line that replaces it
}

// Upgrade is the Where of a difference in a day that spans an upgrade.
const Upgrade = "upgrade"

// Differences are entries of accepted.txt.
type Differences []Difference

// Accepted returns the accepted differences from the release.
func Accepted() (Differences, error) { return parse(accepted) }

func parse(text string) (out Differences, _ error) {
	explained := false
	for line := range strings.Lines(text) {
		entry := strings.TrimSpace(line)
		where, change, _ := strings.Cut(entry, ": ")
		switch {
		case entry == "" || entry[0] == '#':
		case line[0] != ' ':
			explained = true
		case !explained || strings.Contains(where, " "):
			return nil, fmt.Errorf("accepted.txt: %q: write WHERE or WHERE: DIFFERENCE, below the harm of the old result", entry)
		default:
			old, now, _ := strings.Cut(change, " =>")
			out = append(out, Difference{where, old, strings.TrimSpace(now)})
		}
	}
	return out, nil
}

// Amend returns the text of a scenario or a day of the release with its accepted changes, or "" if it is left out.
func (ds Differences) Amend(name, text string) (string, error) {
	for _, d := range ds {
		if d.Where != name {
			continue
		}
		if d.Old == "" {
			return "", nil
		}
		before, after, found := strings.Cut(text, "\n"+d.Old+"\n")
		if !found {
			return "", fmt.Errorf("accepted.txt: %s of the release has no line %q", name, d.Old)
		}
		if d.New != "" {
			before += "\n" + d.New
		}
		text = before + "\n" + after
	}
	return text, nil
}
