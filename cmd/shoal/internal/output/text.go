package output

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/shoalnet/shoal/spec"
)

// CreatedAt formats milliseconds since 1970 as Docker's field CreatedAt.
func CreatedAt(ms int64) string {
	return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05 -0700 MST")
}

// Ago returns how long ago a moment was, in Docker's words: "5 minutes ago".
func Ago(ms int64) string { return units.HumanDuration(time.Since(time.UnixMilli(ms))) + " ago" }

// Capital returns s with its first letter in upper case.
func Capital(s string) string {
	if s == "" {
		return ""
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// Labels returns labels as sorted KEY=VALUE pairs, separated by commas.
func Labels(m map[string]string) string {
	var out []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		out = append(out, spec.Raw(k)+"="+spec.Raw(m[k]))
	}
	return strings.Join(out, ",")
}
