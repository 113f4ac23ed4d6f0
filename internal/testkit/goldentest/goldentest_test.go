package goldentest

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

// recorder is a test whose errors don't count.
type recorder struct {
	testing.TB
	errors []string
	end    func()
}

func (r *recorder) Errorf(f string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(f, args...))
}
func (r *recorder) Cleanup(f func()) { r.end = f }

func TestFileNoticesEachDifference(t *testing.T) {
	t.Chdir(t.TempDir())
	run := func(update string, cases ...string) string {
		t.Setenv("SHOAL_UPDATE", update)
		r := &recorder{TB: t}
		f := Open(r)
		for i := 0; i < len(cases); i += 2 {
			f.Check(cases[i], cases[i+1])
		}
		r.end()
		return strings.Join(r.errors, "\n")
	}
	if got := run("1", "one", "a\nb\n", "two", "") + run("", "one", "a\nb\n", "two", ""); got != "" {
		t.Fatalf("the recorded results fail: %s", got)
	}
	for want, cases := range map[string][]string{
		"- b\n+ c":                {"one", "a\nc", "two", ""},
		"another order":           {"one", "b\na", "two", ""},
		`"two", which didn't run`: {"one", "a\nb"},
		`lacks the case "three"`:  {"one", "a\nb", "two", "", "three", ""},
	} {
		if got := run("", cases...); !strings.Contains(got, want) {
			t.Errorf("%q gives %q, want %q", cases, got, want)
		}
	}
}

func TestFieldsShowsWhatIsSet(t *testing.T) {
	type thing struct {
		Name, Empty string
		On          bool
		Addrs       []netip.Addr
		Parts       map[int]*thing
		hidden      int
	}
	got := Fields(thing{Name: "a", On: true, Addrs: []netip.Addr{netip.IPv6Loopback()}, Parts: map[int]*thing{2: nil, 1: {}}, hidden: 1})
	if want := "thing{Name:a On Addrs:[::1] Parts:[1:thing{} 2:nil]}"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
