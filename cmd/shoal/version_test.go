package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestVersionOf(t *testing.T) {
	for module, want := range map[string]string{
		"v1.2.0":                             "1.2.0",
		"v1.2.0+dirty":                       "1.2.0+dirty",
		"v0.0.0-20270102030405-0123456789ab": "1.2.0+20270102030405.0123456789ab",
		"v1.2.1-0.20270102030405-0123456789ab+dirty": "1.2.0+20270102030405.0123456789ab.dirty",
		"v1.2.0-rc.1.0.20270102030405-0123456789ab":  "1.2.0+20270102030405.0123456789ab",
		"v1.3.0":  "1.2.0+unknown",
		"(devel)": "1.2.0+unknown",
		"":        "1.2.0+unknown",
	} {
		if got := versionOf("1.2.0", module); got != want {
			t.Errorf("a build of %q has the version %s, want %s", module, got, want)
		}
	}
}

// The changelog and the table of releases have the same versions, and begin with that of the file VERSION.
func TestReleasesAreListed(t *testing.T) {
	versions := func(page, pattern string) (out []string) {
		text, err := os.ReadFile(repo + page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
			out = append(out, m[1])
		}
		return out
	}
	const number = `(\d+\.\d+\.\d+(?:-rc\.\d+)?)`
	changelog := versions("CHANGELOG.md", `(?m)^## `+number+`\b`)
	table := versions("docs/operate/upgrade.md", `(?m)^\| `+number+` \|`)
	if len(changelog) == 0 || changelog[0]+"\n" != release {
		t.Errorf("CHANGELOG.md has the versions %v, want %q of cmd/shoal/VERSION first", changelog, release)
	}
	if strings.Join(table, " ") != strings.Join(changelog, " ") {
		t.Errorf("docs/operate/upgrade.md has the releases %v, and CHANGELOG.md %v", table, changelog)
	}
}
