package certpem

import (
	"strings"
	"testing"
	"time"
)

func TestRefusalNamesTheDamagedBlock(t *testing.T) {
	now := time.Now()
	leaf, issuer, key := chainOf(t, now.Add(time.Hour))
	short := func(block string) string { return strings.TrimSuffix(block, "-\n") + "\n" }
	for _, c := range []struct{ file, want string }{
		{leaf + issuer + short(key), "its private key is damaged: its END line"},
		{short(key) + leaf + issuer, "its private key is damaged: its END line"},
		{leaf + issuer + key[1:], "its private key is damaged: its BEGIN line"},
		{key[1:] + leaf, "its private key is damaged: its BEGIN line"},
		{leaf + strings.Replace(key, "-\n", "\n", 1), "its private key is damaged: its BEGIN line"},
		{leaf + strings.Replace(key, "\n", "\n!", 1), "its private key is damaged: the text between"},
		{leaf + issuer[:100] + "\n" + key, "its certificate number 2 is damaged: its END line"},
		{key + leaf + issuer[40:], "its certificate number 2 is damaged: its BEGIN line"},
		{strings.ReplaceAll(leaf, "\n", " ") + key, "its certificate number 1 is damaged: its BEGIN line"},
		{leaf + key + "-----BEGIN ", "its PEM block number 3 is damaged"},
	} {
		if err := CheckFile([]byte(c.file), nil, now); err == nil || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
	const want = "its certificate number 2 is damaged: its END line"
	if _, err := Authorities([]byte(leaf + short(issuer))); err == nil || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
