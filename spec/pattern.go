package spec

import (
	"regexp"
	"sync"
)

// lazyPattern compiles a regular expression when it is first needed. Those with counted repeats are large, and
// each task's shim would keep them.
func lazyPattern(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}
