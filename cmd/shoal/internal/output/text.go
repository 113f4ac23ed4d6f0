package output

import (
	"fmt"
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

// Size formats a count of bytes in units of 1000, as Docker's stats does.
func Size(n float64) string {
	units := []string{"B", "kB", "MB", "GB", "TB", "PB"}
	i := 0
	for n >= 1000 && i < len(units)-1 {
		n, i = n/1000, i+1
	}
	if i == 0 || n >= 100 {
		return fmt.Sprintf("%.0f%s", n, units[i])
	}
	return fmt.Sprintf("%.1f%s", n, units[i])
}
