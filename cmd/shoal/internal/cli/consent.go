package cli

import (
	"fmt"
	"strings"

	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/spec"
)

// Consent asks at the terminal before a command deletes the only copy of some objects. harm says what happens to them,
// in lower case. It returns an error unless the user agrees, and always without a terminal.
func (c *Env) Consent(harm string, objects []string) error {
	if c.Confirm(strings.ToUpper(harm[:1]) + harm[1:] + ":\n  " + strings.Join(printable.Lines(objects), "\n  ") + "\nGo on?") {
		return nil
	}
	return fmt.Errorf("%s: %s. Nothing was changed: answer y at a terminal, or use --force", harm, spec.Few(objects))
}
