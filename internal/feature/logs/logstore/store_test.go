package logstore

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/model/logsearch"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

const web, db = "aaaaaaaaaaaa", "bbbbbbbbbbbb"

type node struct {
	*testing.T
	*Store
	tasks []spec.Task
	began time.Time
}

func newNode(t *testing.T) *node {
	n := &node{T: t, began: time.Now().Add(-time.Hour)}
	n.Store = New(Config{
		Dir: t.TempDir(), TaskDir: t.TempDir(), Age: DefaultAge, Percent: DefaultPercent, Log: slog.New(slog.DiscardHandler),
		Tasks: func() []spec.Task { return n.tasks },
	})
	return n
}

// write gives a task a file. A line is "SECOND STREAM TEXT".
func (n *node) write(service, id, file string, lines ...string) spec.Task {
	n.Helper()
	var text strings.Builder
	at := n.began
	for _, l := range lines {
		second, rest, _ := strings.Cut(l, " ")
		after, _ := time.ParseDuration(second + "s")
		at = n.began.Add(after)
		fmt.Fprintf(&text, "%d %s\n", at.UnixNano(), rest)
	}
	path := filepath.Join(n.cfg.TaskDir, id, file)
	for _, err := range []error{os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text.String()), 0o600), os.Chtimes(path, at, at)} {
		if err != nil {
			n.Fatal(err)
		}
	}
	return spec.Task{ID: id, Name: "x.1." + id, Service: service}
}

func (n *node) read(r *shoalv1.ReadLogsRequest) (text string, dropped map[string]int64) {
	n.Helper()
	p, _ := logsearch.Compile(r.GetPattern())
	var lines []string
	err := n.Read(n.Context(), r, p, func(m *shoalv1.ReadLogsResponse) error {
		for _, l := range m.GetLines() {
			lines = append(lines, strings.ReplaceAll(string(l.GetText()), strings.Repeat("x", spec.MaxLogLine), "X"))
		}
		if dropped == nil {
			dropped = m.GetDroppedNs()
		}
		return nil
	})
	if err != nil {
		n.Fatal(err)
	}
	return strings.Join(lines, " "), dropped
}

func TestRead(t *testing.T) {
	n, piece := newNode(t), strings.Repeat("x", spec.MaxLogLine)
	n.Keep(n.write(web, "gone", runtime.OutputFile, "1 o a1", "4 o a4", "9 e a9"))
	n.Keep(n.write(db, "other", runtime.OutputFile, "2 o d2"))
	live := n.write(web, "live", runtime.OutputSpare+"1", "3 o b3")
	n.take(live, runtime.OutputSpare)
	n.write(web, "live", runtime.OutputFile+".1", "5 o b5", "6 o "+piece, "6.1 e b6")
	n.write(web, "live", runtime.OutputFile, "6.2 o end", "7 ?damaged", "8 o b8")
	n.tasks = []spec.Task{live}
	for want, r := range map[string]*shoalv1.ReadLogsRequest{
		"a1 b3 a4 b5 b6 Xend b8 a9": {Services: []string{web, "../" + db}},
		"a1 d2 a4 a9":               {Services: []string{web, db}, Pattern: "^[ad]"},
		"Xend":                      {Services: []string{web}, Pattern: "xend"},
		"a4 b5":                     {Services: []string{web}, SinceNs: n.began.Add(4 * time.Second).UnixNano(), UntilNs: n.began.Add(5 * time.Second).UnixNano()},
		"a4 b6 b8 a9":               {Services: []string{web}, Tail: 2, Pattern: `\d`},
	} {
		if got, dropped := n.read(r); got != want || len(dropped) > 0 {
			t.Errorf("%v: %q, want %q; dropped: %v", r, got, want, dropped)
		}
	}
}

func TestPrune(t *testing.T) {
	n := newNode(t)
	n.Keep(n.write(db, "quiet", runtime.OutputFile, "0 o d0"))
	for i := range 5 {
		n.Keep(n.write(web, fmt.Sprint("t", i), runtime.OutputFile, fmt.Sprintf("%d o w%[1]d", i+1)))
	}
	want := func(text string, second time.Duration) {
		t.Helper()
		got, dropped := n.read(&shoalv1.ReadLogsRequest{Services: []string{web, db}})
		if got != text || dropped[web] != n.began.Add(second*time.Second).UnixNano() {
			t.Errorf("%q, want %q; dropped: %v", got, text, dropped)
		}
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(n.cfg.Dir, &disk); err != nil {
		t.Fatal(err)
	}
	n.cfg.Percent = 100 * 4.5 * block / (float64(disk.Blocks) * float64(disk.Bsize))
	if disk.Bavail < disk.Blocks/sparePercent {
		n.cfg.Percent *= 10 // a full disk leaves a tenth
	}
	if err := n.prune(time.Now()); err != nil {
		t.Fatal(err)
	}
	want("d0 w3 w4 w5", 2) // the service with the most gives way
	if err := n.prune(n.began.Add(DefaultAge + 4500*time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	want("w5", 4)
}
