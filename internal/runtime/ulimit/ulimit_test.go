package ulimit

import (
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMerge(t *testing.T) {
	got := Merge(Default, []string{"core=0", "nofile=2048"}, []string{"nofile=5:10", "memlock=-1"})
	if want := []string{"nofile=5:10", "core=0:0", "memlock=-1:-1"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if got := Merge(Default); !slices.Equal(got, []string{"nofile=1024:524288"}) {
		t.Errorf("without any: %q", got)
	}
	if _, err := Parse([]string{"files=3"}); err == nil {
		t.Error("a name that is none is taken")
	}
}

func TestBound(t *testing.T) {
	for _, c := range []struct {
		want    string
		highest uint64
	}{{"nofile=1024:20000", 20000}, {"nofile=512:512", 512}, {"nofile=1024:524288", unix.RLIM_INFINITY}} {
		l, err := Parse(Default)
		if err != nil {
			t.Fatal(err)
		}
		if got := l[0].Bound(c.highest).String(); got != c.want {
			t.Errorf("bound by %d: %s, want %s", c.highest, got, c.want)
		}
	}
}

// TestOf: what is read of a process is what it has, and what it may have can be set.
func TestOf(t *testing.T) {
	var is unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &is); err != nil {
		t.Fatal(err)
	}
	of := func(wanted ...string) Limit {
		t.Helper()
		all, err := Of(os.Getpid(), wanted)
		i := slices.IndexFunc(all, func(l Limit) bool { return l.Name == "nofile" })
		if err != nil || i < 0 || len(all) != len(resources) {
			t.Fatal(all, err)
		}
		return all[i]
	}
	if got := of(); got != (Limit{"nofile", is.Cur, is.Max}) {
		t.Errorf("%s, want %+v", got, is)
	}
	if got := of("nofile=64:128"); got != (Limit{"nofile", 64, is.Max}) {
		t.Errorf("with a soft limit of its own: %s", got)
	}
	if got := Highest(os.Getpid(), "nofile"); got < is.Max {
		t.Errorf("highest %d, and the hard limit is %d", got, is.Max)
	}
	if err := Set([]Limit{of()}); err != nil {
		t.Error(err)
	}
}
