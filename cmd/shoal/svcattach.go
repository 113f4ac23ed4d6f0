package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/spec"
)

// modeAttached is what lists show as the mode of a service of attached containers.
const modeAttached = "attached"

// attachFlags are the beginnings of the flags that apply to such a service.
var attachFlags = []string{"attach", "name", "label", "network", "publish", "vip", "endpoint-mode", "allow-", "constraint", "lb", "affinity", "weight-label", "prefer", "detach", "quiet"}

// checkAttachFlags rejects a program, and flags about programs, if a service has selectors.
func checkAttachFlags(cmd *cobra.Command, selectors, program []string) error {
	if len(selectors) == 0 {
		return nil
	}
	if len(program) > 0 {
		return errors.New("a service with --attach runs no program: leave out the image or command")
	}
	err := spec.ValidateSelectors(selectors)
	cmd.Flags().Visit(func(f *pflag.Flag) {
		applies := slices.ContainsFunc(attachFlags, func(p string) bool { return strings.HasPrefix(f.Name, p) })
		if err == nil && !applies && cmd.InheritedFlags().Lookup(f.Name) == nil {
			err = fmt.Errorf("--%s doesn't apply to a service with --attach, which runs no program: set it where the containers are started", f.Name)
		}
	})
	return err
}
