package spec

import "strings"

// SplitExtraHosts returns extra hosts with one name each. As in Docker, an entry may have several: "db cache:192.0.2.1".
// Invalid entries stay as they are, for [ParseExtraHost] to report.
func SplitExtraHosts(entries []string) (out []string) {
	for _, entry := range entries {
		end := max(0, strings.IndexAny(entry, "=:"))
		names := strings.Fields(entry[:end])
		if len(names) == 0 {
			out = append(out, entry)
		}
		for _, name := range names {
			out = append(out, name+entry[end:])
		}
	}
	return out
}
