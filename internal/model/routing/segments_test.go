package routing

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

var validEscape = regexp.MustCompile(`%[[:xdigit:]]{2}`)

// decodeValid decodes each valid escape with the standard library.
func decodeValid(text string) string {
	var out strings.Builder
	at := 0
	for _, m := range validEscape.FindAllStringIndex(text, -1) {
		c, _ := url.PathUnescape(text[m[0]:m[1]])
		out.WriteString(text[at:m[0]] + c)
		at = m[1]
	}
	return out.String() + text[at:]
}

// compareWithReference fails if a reader differs from its reference. One difference is intended: referenceSpellings stops
// decoding at a lone percent sign, so it gets such a path with the valid escapes decoded, and protected from its decoding.
func compareWithReference(t interface{ Fatalf(string, ...any) }, raw string) {
	strict, loose, ok := readings(raw)
	if s, l, k := referenceReadings(raw); strict != s || loose != l || ok != k {
		t.Fatalf("readings(%q) = %q, %q, %t, want %q, %q, %t", raw, strict, loose, ok, s, l, k)
	}
	for h := range resolving + 1 {
		path, changed := resolve(raw, h)
		if p, c := referenceResolve(raw, h); path != p || changed != c {
			t.Fatalf("resolve(%q, %05b) = %q, %t, want %q, %t", raw, h, path, changed, p, c)
		}
	}
	protected := func(decoded string) string { return strings.ReplaceAll(decoded, "%", "%2525") }
	once, twice := decodeValid(raw), raw
	if strings.Contains(validEscape.ReplaceAllString(raw, "")+validEscape.ReplaceAllString(once, ""), "%") {
		twice = protected(decodeValid(once))
	}
	all := allSpellings(raw)
	if want := referenceSpellings(protected(once)); !slices.Equal(all[0], want) {
		t.Fatalf("%q decoded once has the spellings %q, want %q", raw, all[0], want)
	}
	if got, want := all[len(all)-1], referenceSpellings(twice); !slices.Equal(got, want) {
		t.Fatalf("%q decoded twice has the spellings %q, want %q", raw, got, want)
	}
}

// pieces are the parts of paths that some habit reacts to.
var pieces = strings.Split("/|/|/|//|a|Admin|\u0130|\xff|.|..|%2e|%2E|%252e|%2f|%252F|\\|%5c|%255C|;|%3B|%253b|%|%25|%2|2|e|%zz|%2561|"+
	"?|%3F|%2523| |%20|%09|%C2%A0|%00|%2500|::$|::%24DATA|.json|.HTML", "|")

func TestReadersAgreeWithReference(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for _, parts := range rapid.SliceOfN(rapid.SliceOfN(rapid.SampledFrom(pieces), 0, 12), 20, 20).Draw(t, "paths") {
			compareWithReference(t, "/"+strings.Join(parts, ""))
		}
	})
}

func FuzzReaders(f *testing.F) {
	for _, piece := range pieces {
		f.Add(piece)
		f.Add("/a/" + piece + "/b" + piece)
	}
	f.Add("/%2561dmin/100%25")
	f.Fuzz(func(t *testing.T, raw string) { compareWithReference(t, raw) })
}

// BenchmarkLongPath reads paths of two lengths. The bytes per second are about the same for both.
func BenchmarkLongPath(b *testing.B) {
	for name, piece := range map[string]string{"percent": "%25", "dots": "/a/%252e%252e", "slashes": "/", "spaces": ".%20"} {
		for size, bytes := range map[string]int{"4k": 4 << 10, "256k": 256 << 10} {
			raw := "/." + strings.Repeat(piece, bytes/len(piece))
			b.Run(name+"/"+size, func(b *testing.B) {
				b.SetBytes(int64(len(raw)))
				for b.Loop() {
					readings(raw)
					allSpellings(raw)
					resolve(raw, resolving)
				}
			})
		}
	}
}
