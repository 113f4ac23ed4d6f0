package serviceflags

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/spec"
)

// attachSettings are about services that run nothing, and have attached containers as backends.
var attachSettings = []setting{
	rule{Update, checkAttached}, // with the selectors from before the update
	list{
		name: "attach", attached: true,
		help: "run no program, and use attached containers as backends: label=KEY or label=KEY=VALUE " +
			"(repeatable; all must match)",
		add:   variant{help: "add a selector of attached containers, label=KEY or label=KEY=VALUE (repeatable)"},
		rm:    variant{help: "remove a selector of attached containers (repeatable)"},
		field: func(d *draft) *[]string { return &d.Spec.Attach },
	},
	rule{Create, checkAttached},
	rule{Create, func(d *draft) error {
		if len(d.args) == 0 && !d.attached() && !d.backed() {
			return errors.New("no image and no command: add an image, or a program installed on the node after --, " +
				"like: shoal svc create --name web -- nginx -g 'daemon off;'")
		}
		return nil
	}},
}

// attached reports whether the service's backends are attached containers.
func (d *draft) attached() bool { return len(d.Spec.Attach) > 0 }

// checkAttached rejects a program, and flags about programs, if a service has selectors.
func checkAttached(d *draft) error {
	if !d.attached() {
		return nil
	}
	if len(d.args) > 0 {
		return errors.New("a service with --attach runs no program: leave out the image or command")
	}
	err := spec.ValidateSelectors(d.Spec.Attach)
	cmd := d.flags.cmd
	cmd.Flags().Visit(func(f *pflag.Flag) {
		applies := f.Name == "detach" || f.Name == "quiet" || slices.Contains(d.flags.forAttached, f.Name)
		if err == nil && !applies && cmd.InheritedFlags().Lookup(f.Name) == nil {
			err = fmt.Errorf("--%s doesn't apply to a service with --attach, which runs no program: "+
				"set it where the containers are started", f.Name)
		}
	})
	return err
}
