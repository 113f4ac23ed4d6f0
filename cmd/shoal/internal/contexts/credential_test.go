package contexts

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

func sampleCredential(t testing.TB) (*Context, string) {
	c, _, err := NewCredential([]string{"outer:2377"})
	if err != nil {
		t.Fatal(err)
	}
	return c, c.Credential(&shoalv1.Login{Managers: []string{"192.0.2.1:2377"}, Certificate: &shoalv1.Certificate{Chain: [][]byte{{1}}}})
}

func TestCredentialAsPeopleSaveIt(t *testing.T) {
	want, text := sampleCredential(t)
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text + "\r\n")
	file := filepath.Join(t.TempDir(), "credential")
	if err := os.WriteFile(file, []byte(wide), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, ref := range []string{text, "\ufeff" + text + "\r\n", `"` + text + `"`, text[:70] + "\n  " + text[70:], file} {
		got, err := Open(ref)
		if err != nil || !slices.Equal(got.Key, want.Key) || !slices.Equal(got.Endpoints(), want.Endpoints()) {
			t.Errorf("%.20q: %v", ref, err)
		}
	}
	for _, ref := range []string{text[:len(text)-2], strings.ToLower(text), text[:150] + "x" + text[150:]} {
		if _, err := Open(ref); err == nil || strings.Contains(strings.ToLower(err.Error()+Label(ref)), strings.ToLower(text[20:30])) {
			t.Errorf("a damaged credential: %v", err)
		}
	}
}

func FuzzCredential(f *testing.F) {
	_, text := sampleCredential(f)
	f.Add(text)
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := ParseCredential(text); err == nil && (len(c.Key) == 0 || len(c.SSH) > 0 || c.Docker) {
			t.Errorf("got %+v", c)
		}
	})
}
