package logsearch

import (
	"bytes"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// FuzzFinder compares a search with package regexp on each line.
func FuzzFinder(f *testing.F) {
	const text = "GET /a 200\nERROR order 4711 failed\nwarn: Zoë @[Z`\n\nerror 503\nbad \xff byte\n"
	for _, pattern := range []string{"error", "(?i)error", "(?i)ZOË", `order \d+`, "warn|ERROR|503", "^$", `\d{3}$`, "(a|)b", "x*", "(?i)@\\[z`", `\x{fffd} b`, `[0-9]{4} [a-z]+`, `\bor(der)+ [47]+1`, `(?i)[a-z]+:\s`} {
		f.Add(pattern, text)
		f.Add(pattern, strings.Repeat(strings.Repeat(".", 999)+"\n", 8)+text) // its bytes are rare
	}
	f.Fuzz(func(t *testing.T, pattern, text string) {
		p, err := Compile(pattern)
		if err != nil || p == nil || strings.ContainsAny(text, "\u212a\u017f") {
			return
		}
		re := regexp.MustCompile(pattern)
		want := slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return !re.MatchString(line) })
		var got []string
		block, finder := []byte(text+"\n"), p.Finder()
		finder.Reset(block)
		for block = block[finder.Skip(len(block)):]; len(block) > 0; block = block[finder.Skip(len(block)):] {
			var line []byte
			line, block, _ = bytes.Cut(block, []byte("\n"))
			if p.Match(line) {
				got = append(got, string(line))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q finds %q, want %q", pattern, got, want)
		}
	})
}

// TestTraces makes expressions and lines of a few letters, so that many nearly match.
func TestTraces(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	some := func(parts []string, most int) (text string) {
		for range 1 + random.IntN(most) {
			text += parts[random.IntN(len(parts))]
		}
		return text
	}
	atoms := []string{"a", "b", "é", "A", "[ab]", `\d`, ".", "(ab|1)", "(a|b1)+", "a+", "(ab)+", "b*", "1?", "b{2}", "^", "$", `\b`, "(?i)", "|"}
	for range 20_000 {
		pattern, line := some(atoms, 5), some([]string{"a", "b", "A", "é", "1", " "}, 8)
		p, err := Compile(pattern)
		if want := regexp.MustCompile(pattern).MatchString(line); err != nil || p.Match([]byte(line)) != want {
			t.Fatalf("%q in %q: want %t: %v", pattern, line, want, err)
		}
	}
}
