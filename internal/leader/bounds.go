package leader

import "strings"

// Bounds, in bytes, of what a node says that is kept as it is.
const (
	MaxSaid  = 1 << 10 // of a task's message, and why it has no containers; the state keeps no more
	MaxFault = 2 << 10 // of what a node says that it can't do
	MaxWord  = 64      // of a platform, a data path or a health
)

// Clip is s, of so many bytes at most.
func Clip(s string, most int) string {
	return strings.ToValidUTF8(s[:min(len(s), most)], "")
}

// Cut is s, clipped and marked so if it is longer; the state marks it as cut, too.
func Cut(s string, most int) string {
	if len(s) <= most {
		return s
	}
	return Clip(s, most) + "…"
}
