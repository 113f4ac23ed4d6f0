package observer

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// The variables of whoami.
const (
	VersionVar = "WHOAMI_VERSION"
	JournalVar = "WHOAMI_JOURNAL"
	WriteVar   = "WHOAMI_WRITE_EVERY"
	CrashVar   = "WHOAMI_CRASH_AFTER"
	DoneVar    = "WHOAMI_DONE_AFTER"
)

// Journal is the path of a file that all nodes share. Programs log there when they start, write and end.
type Journal string

// Run is the life of one process so far.
type Run struct {
	Version, Host, Netns string
	Began, Last          time.Time // of its first and its last entry
	Done                 bool      // it has exited with 0
}

// slot returns the host name without the task's ID.
func (r Run) slot() string { return r.Host[:max(0, strings.LastIndexByte(r.Host, '-'))] }

// Runs returns the runs of a version, in the order of their first entries.
func (j Journal) Runs(version string) (runs []Run, _ error) {
	text, err := os.ReadFile(string(j))
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		if !strings.HasSuffix(line, "\n") || !strings.Contains(line, " "+version+" ") {
			continue
		}
		var r Run
		var at, began int64
		var event string
		if _, err := fmt.Sscan(line, &at, &event, &r.Version, &r.Host, &r.Netns, &began); err != nil {
			return nil, fmt.Errorf("%s has the line %q: %w", j, line, err)
		}
		r.Began, r.Last, r.Done = time.Unix(0, began), time.Unix(0, at), event == "done"
		if i := slices.IndexFunc(runs, r.Same); i >= 0 {
			runs[i] = r
		} else {
			runs = append(runs, r)
		}
	}
	return runs, nil
}

// Same reports whether two runs are of one process.
func (r Run) Same(o Run) bool { return r.Host == o.Host && r.Began.Equal(o.Began) }

// Overlap returns an error if two runs of one slot have written at the same time.
func Overlap(runs []Run) error {
	var found []string
	for i, a := range runs {
		for _, b := range runs[i+1:] {
			if a.slot() == b.slot() && b.Began.Before(a.Last) && a.Began.Before(b.Last) {
				both := min(a.Last.Sub(b.Began), b.Last.Sub(b.Began))
				found = append(found, fmt.Sprintf("%s and %s both wrote for %s", a.Host, b.Host, both.Round(100*time.Millisecond)))
			}
		}
	}
	return some(found)
}
