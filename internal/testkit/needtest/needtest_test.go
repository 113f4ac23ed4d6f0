package needtest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// ending records how a test has ended.
type ending struct {
	testing.TB
	how string
}

func (e *ending) Skipf(format string, args ...any)  { e.end("skip: "+format, args) }
func (e *ending) Fatalf(format string, args ...any) { e.end("fail: "+format, args) }

func (e *ending) end(format string, args []any) {
	e.how = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestWhatIsMissing(t *testing.T) {
	programs := func(names ...string) func(testing.TB) { return func(t testing.TB) { Programs(t, names...) } }
	for _, c := range []struct {
		strict, listed string
		need           func(testing.TB)
		want           string
	}{
		{"1", "", programs("sh"), ""},
		{"", "", programs("sh", "no-such"), "skip: needs the program no-such: run 'make setup' as root"},
		{"1", "", programs("no-such"), "fail: needs the program no-such: run 'make setup' as root"},
		{"1", "sh ip", programs("sh"), ""},
		{"1", "ip", programs("sh"), "skip: needs the program sh: runs in make test-full"},
		{"1", "no-such", programs("no-such"), "fail: needs the program no-such: run 'make setup' as root"},
		{"1", "", func(t testing.TB) { Kernel(t, nil) }, ""},
		{"", "", func(t testing.TB) { Kernel(t, errors.New("no VXLAN")) }, "skip: needs another kernel: no VXLAN"},
		{"1", "", func(t testing.TB) { Kernel(t, errors.New("no VXLAN")) }, "fail: needs another kernel: no VXLAN"},
	} {
		t.Setenv("SHOAL_TEST_STRICT", c.strict)
		t.Setenv("SHOAL_TEST_PROGRAMS", c.listed)
		e, ended := &ending{TB: t}, make(chan struct{})
		go func() {
			defer close(ended)
			c.need(e)
		}()
		<-ended
		if e.how != c.want {
			t.Errorf("strict %q, listed %q: got %q, want %q", c.strict, c.listed, e.how, c.want)
		}
	}
}

func TestOnlyThisPackageKnowsStrict(t *testing.T) {
	const repo = "../../.."
	err := filepath.WalkDir(repo, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.Name() == "node_modules" || path == repo+"/.git" || path == repo+"/bin" || path == repo+"/internal/testkit/needtest":
			if d.IsDir() {
				return fs.SkipDir
			}
		case strings.HasSuffix(path, ".go"):
			text, err := os.ReadFile(path)
			if strings.Contains(string(text), "SHOAL_TEST_STRICT") {
				t.Errorf("%s reads SHOAL_TEST_STRICT: call a function of package needtest instead", path)
			}
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
