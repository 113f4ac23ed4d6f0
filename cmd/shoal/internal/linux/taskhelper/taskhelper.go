// Package taskhelper runs a task's shim and its other helpers, if the process was started as one of them. It does so
// while it is initialized. Go initializes a package soon after its imports, so the helpers don't pay for the time and
// the memory of most other packages. Import nothing more here.
package taskhelper

import (
	"os"

	"github.com/shoalnet/shoal/internal/runtime/process"
)

func init() {
	if handled, code := process.Dispatch(os.Args); handled {
		os.Exit(code)
	}
}
