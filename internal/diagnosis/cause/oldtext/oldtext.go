// Package oldtext finds causes in the messages of feature levels up to 12, which have no codes. Such messages come from
// older nodes and shims, and from the state of clusters below level 13. No other package searches Shoal's messages.
//
// The words here are those of the released versions. They stay when a message is reworded, and a new cause adds none.
package oldtext

import (
	"regexp"
	"sync"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// form is the pattern of a message. Its named groups are the cause's arguments.
type form struct {
	code    string
	pattern func() *regexp.Regexp
}

// pattern compiles an expression at its first use, which most processes never come to.
func pattern(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile("(?s)" + expr) })
}

// read returns the cause of the first form that matches a text, or the zero cause.
func read(text string, forms ...form) spec.Cause {
	if text == "" {
		return spec.Cause{}
	}
	for _, f := range forms {
		m := f.pattern().FindStringSubmatch(text)
		if m == nil {
			continue
		}
		var args []string
		for i, name := range f.pattern().SubexpNames() {
			if name != "" {
				args = append(args, name, m[i])
			}
		}
		return cause.New(f.code, args...)
	}
	return spec.Cause{}
}
