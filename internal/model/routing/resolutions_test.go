package routing

import (
	"net/url"
	"path"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// The standard library resolves paths in two ways: as RFC 3986 does, and as a file system does.
func TestResolutionsHaveThoseOfTheLibrary(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		parts := rapid.SliceOf(rapid.SampledFrom([]string{"a", "b", "", ".", "..", "...", ";", "..;", "%2e%2e", "..%2Fa"})).Draw(t, "parts")
		raw := strings.Join(append([]string{"/first"}, append(parts, "last")...), "/")
		u, err := url.Parse("http://host" + raw)
		if err != nil {
			t.Fatal(err)
		}
		all := append(Resolutions(raw), raw)
		if !slices.Contains(all, path.Clean(raw)) {
			t.Errorf("%s: %q lacks %s", raw, all, path.Clean(raw))
		}
		// net/url drops an empty segment at the root, which the RFC keeps.
		want := strings.TrimLeft(u.ResolveReference(u).EscapedPath(), "/")
		if !slices.ContainsFunc(all, func(p string) bool { return strings.TrimLeft(p, "/") == want }) {
			t.Errorf("%s: %q lacks /%s", raw, all, want)
		}
	})
}
