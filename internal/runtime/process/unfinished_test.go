package process

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// TestLinesBeforeAnUnfinishedOne: complete lines are stored while the program's last line has no end yet.
func TestLinesBeforeAnUnfinishedOne(t *testing.T) {
	long := strings.Repeat("x", maxLogLine)
	for name, c := range map[string]struct{ written, last string }{
		"a prompt":       {"one\ntwo\nprompt> ", "two"},
		"a progress bar": {"start\n1%\r2%\r", "start"},
		"a long line":    {long + "rest", long},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), logFile)
			l, err := newLogWriter(path, spec.LogConfig{}, func(error) {})
			if err != nil {
				t.Fatal(err)
			}
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			done := make(chan struct{})
			go func() {
				defer close(done)
				l.copy(r, r, false)
			}()
			defer func() {
				w.Close()
				<-done
				l.flush()
			}()
			if _, err := w.WriteString(c.written); err != nil {
				t.Fatal(err)
			}
			for end := time.Now().Add(20 * time.Second); ; time.Sleep(5 * time.Millisecond) {
				b, _ := os.ReadFile(path)
				if strings.HasSuffix(string(b), " o "+c.last+"\n") {
					return
				}
				if time.Now().After(end) {
					t.Fatalf("the file has %.80q, want the line %.80q at its end", b, c.last)
				}
			}
		})
	}
}
