package main

import (
	_ "embed" // for the file VERSION
	"regexp"
	"runtime/debug"
	"strings"
)

// release is the number of the newest release. The packages take theirs from the same file.
//
//go:embed VERSION
var release string

// version replaces the whole version, if the build sets it (-ldflags -X main.version=…).
var version = ""

func versionString() string {
	if version != "" {
		return version
	}
	module := ""
	if bi, ok := debug.ReadBuildInfo(); ok {
		module = bi.Main.Version
	}
	return versionOf(strings.TrimSpace(release), module)
}

// pseudoVersion matches the time and the commit in the version that Go gives a commit without a tag.
var pseudoVersion = regexp.MustCompile(`[-.](\d{14})-([0-9a-f]{12})$`)

// versionOf returns the version of a build, by the version that Go has recorded for its module. Only the release's tag
// gives the bare number. Other commits add "+TIME.COMMIT", as scripts/version does.
func versionOf(number, module string) string {
	module, dirty := strings.CutSuffix(module, "+dirty")
	var build []string
	if m := pseudoVersion.FindStringSubmatch(module); m != nil {
		build = m[1:]
	} else if module != "v"+number {
		build = []string{"unknown"}
	}
	if dirty {
		build = append(build, "dirty")
	}
	if len(build) == 0 {
		return number
	}
	return number + "+" + strings.Join(build, ".")
}
