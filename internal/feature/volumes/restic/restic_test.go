package restic

import (
	"context"
	"errors"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

func TestSecret(t *testing.T) {
	for secret, want := range map[string]map[string]string{
		"a 'b' = c\n":   {"RESTIC_PASSWORD": "a 'b' = c"},
		"\ufeff#pw\r\n": {"RESTIC_PASSWORD": "#pw"},
		"# for restic\r\nexport RESTIC_PASSWORD=\"a=b\"\r\n\r\nAWS_ACCESS_KEY_ID=me\r\n": {"RESTIC_PASSWORD": "a=b", "AWS_ACCESS_KEY_ID": "me"},
		"":                     nil,
		"two\nlines":           nil,
		"AWS_ACCESS_KEY_ID=me": nil,
		"RESTIC_PASSWORD=a\nRESTIC_PASSWORD_COMMAND=id": nil,
		"RESTIC_PASSWORD=a\nLD_PRELOAD=/x":              nil,
	} {
		if got, err := variables([]byte(secret)); !maps.Equal(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%q: %q, %v", secret, got, err)
		}
	}
}

func FuzzSecret(f *testing.F) {
	f.Add("export RESTIC_PASSWORD='a'\nB2_ACCOUNT_ID=\"")
	f.Fuzz(func(t *testing.T, secret string) {
		got, err := variables([]byte(secret))
		for name := range got {
			if err != nil || !strings.Contains(strings.Join(allowed, " "), name) {
				t.Errorf("it sets %s: %v", name, err)
			}
		}
	})
}

func TestOutput(t *testing.T) {
	const retry = "Save(<data/1>) returned error, retrying after 1.5s: no room\n"
	for said, want := range map[string]string{
		"Fatal: wrong password\nIs there a repository?\n":                                   "wrong password",
		`{"message_type":"exit_error","message":"Fatal: no config\nIs there one?"}` + "\n":  "no config",
		retry + retry + "signal interrupt received, cleaning up\nFatal: context canceled\n": "no room",
	} {
		gaveUp := false
		o := output{patience: -1, giveUp: func(error) { gaveUp = true }}
		for _, b := range []byte(said) {
			_, _ = o.Write([]byte{b})
		}
		if o.best != want || gaveUp != strings.Contains(said, retry) {
			t.Errorf("%q: %q, gave up: %t", said, o.best, gaveUp)
		}
	}
}

func TestBrokenExportIsNoBackup(t *testing.T) {
	needtest.Programs(t, "restic")
	r := Repository{Address: t.TempDir(), Secret: []byte("a"), Cluster: "one"}
	if _, err := r.Create(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, err := r.Save(t.Context(), "pg", func(_ context.Context, w io.Writer) error {
		_, _ = w.Write(make([]byte, 1<<20))
		return io.ErrUnexpectedEOF
	})
	if _, none := r.Find(t.Context(), "pg", ""); !errors.Is(err, io.ErrUnexpectedEOF) || !errors.Is(none, ErrNoBackup) {
		t.Errorf("save: %v; find: %v", err, none)
	}
	t.Setenv("PATH", t.TempDir())
	if _, err := r.ID(t.Context()); !errors.Is(err, ErrMissing) {
		t.Errorf("without restic: %v", err)
	}
}
