package contexts

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestEndpoints(t *testing.T) {
	for _, c := range []struct {
		Context
		want string
	}{
		{Context{Addrs: []string{"nat:1"}, Managers: []string{"a:1", "b:1"}, Last: "b:1"}, "b:1 nat:1 a:1"},
		{Context{Managers: []string{"a:1"}, Last: "demoted:1"}, "a:1"},
		{
			Context{SSH: []string{"ssh://ada@first:22/s.sock"}, Managers: []string{"[fd00::1]:2377"}},
			"ssh://ada@first:22/s.sock ssh://ada@[fd00::1]:22/s.sock",
		},
		{Context{SSH: []string{"ssh://a"}, Managers: []string{"a:2377", "b:2377"}}, "ssh://a ssh://b"},
	} {
		if got := strings.Join(c.Endpoints(), " "); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

// FuzzParseSSH: no address becomes an option of ssh, or has a password.
func FuzzParseSSH(f *testing.F) {
	for _, seed := range []string{"ssh://a@b:22/c", "ssh://-v", "ssh://%2dv@b", "ssh://[-v]", "ssh://a:secret@b", "ssh://"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		u, err := ParseSSH(text)
		if err != nil {
			return
		}
		_, password := u.User.Password()
		if password || u.Hostname() == "" || u.Hostname()[0] == '-' || strings.HasPrefix(u.User.Username(), "-") {
			t.Errorf("%q is accepted", text)
		}
	})
}

func TestRemovingADamagedContext(t *testing.T) {
	t.Setenv("SHOAL_CONFIG", t.TempDir())
	if err := errors.Join((&Context{Name: "prod"}).Save(), (&Context{Name: "lab"}).Save(), Use("prod")); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(os.Getenv("SHOAL_CONFIG"), "contexts", "prod.json")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the file with the key: %v, %v", info, err)
	}
	if err := os.Truncate(file, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := Load("prod"); err == nil || !strings.Contains(err.Error(), file) {
		t.Errorf("a damaged file: %v", err)
	}
	if err := Remove("prod"); err != nil || Current() != Default || !slices.Equal(Names(), []string{"lab"}) {
		t.Errorf("after the removal: %v, current %s, names %v", err, Current(), Names())
	}
	if err := Remove("../contexts/lab"); err == nil {
		t.Error("a path is taken for a name")
	}
}
