package serviceflags

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// backendSettings are about services whose backends are servers outside of the cluster.
var backendSettings = []setting{
	list{
		name: "backend",
		help: "run no program, and balance over a server outside of the cluster: HOST:PORT, or HOST:PORT,PORT for several ports (repeatable)",
		add:  variant{help: "add a server outside of the cluster, HOST:PORT (repeatable)"},
		rm: variant{help: "remove a server outside of the cluster, HOST:PORT (repeatable)",
			offer: ofService(func(s *shoalv1.Service) []string { return s.GetSpec().GetBackends() })},
		put: addBackends, remove: removeBackends,
	},
	value[string]{
		name: "backend-check",
		help: "how the backends are checked: tcp, none, or options like port=8008,interval=10s (default: tcp, each second)",
		set: func(d *draft, text string) error {
			check, err := spec.ParseBackendCheck(text)
			d.Spec.BackendCheck = check.String()
			return err
		},
	},
	list{
		name: "backend-constraint",
		help: "only nodes that meet it connect to the backends, and they serve the others; like node.labels.site==home (repeatable)",
		add:  variant{help: "add a constraint for the nodes that connect to the backends, like node.labels.site==home (repeatable)"},
		rm: variant{help: "remove a constraint for the nodes that connect to the backends (repeatable)",
			offer: ofService(func(s *shoalv1.Service) []string { return s.GetSpec().GetBackendConstraints() })},
		put: func(d *draft, given []string) error {
			d.Spec.BackendConstraints = append(withoutConstraints(d.Spec.BackendConstraints, given), given...)
			return nil
		},
		remove: func(d *draft, given []string) error {
			d.Spec.BackendConstraints = withoutConstraints(d.Spec.BackendConstraints, given)
			return nil
		},
	},
	rule{services, checkBackends},
	rule{Update, moveIn},
}

func addBackends(d *draft, given []string) error {
	if err := removeBackends(d, given); err != nil {
		return err
	}
	for _, b := range (spec.ServiceSpec{Backends: given}).ParsedBackends() {
		d.Spec.Backends = append(d.Spec.Backends, b.String())
	}
	return spec.ValidateBackends(d.Spec.Backends)
}

func removeBackends(d *draft, given []string) error {
	for _, text := range given {
		b, err := spec.ParseBackend(text)
		if err != nil {
			return err
		}
		d.Spec.Backends = slices.DeleteFunc(d.Spec.Backends, func(have string) bool {
			x, _ := spec.ParseBackend(have) // the managers have checked it
			return x == b
		})
	}
	return nil
}

// withoutConstraints returns a list without some constraints, however they are spaced.
func withoutConstraints(list, some []string) []string {
	return slices.DeleteFunc(list, func(have string) bool {
		return slices.ContainsFunc(some, func(c string) bool { return strings.ReplaceAll(c, " ", "") == strings.ReplaceAll(have, " ", "") })
	})
}

// backed reports whether the service has backends outside of the cluster.
func (d *draft) backed() bool { return len(d.Spec.GetBackends()) > 0 }

// hasProgram reports whether a spec has an image or a command.
func hasProgram(s *shoalv1.ServiceSpec) bool {
	return s.GetTask().GetContainer().GetImage() != "" || len(s.GetTask().GetCommand()) > 0
}

// checkBackends rejects a program, and flags about programs, if a service has backends and has never had a program.
func checkBackends(d *draft) (err error) {
	for _, name := range []string{"backend-check", "backend-constraint", "backend-constraint-add"} {
		if !d.backed() && d.flags.cmd.Flags().Changed(name) {
			return fmt.Errorf("--%s is for a service with backends: leave it out", name)
		}
	}
	if !d.backed() || hasProgram(d.Service.GetSpec()) && d.updating() {
		return nil
	}
	advice := "leave it out"
	if d.updating() {
		advice = "to move the service into the cluster, remove all backends with --backend-rm in the same update"
	}
	if len(d.args) > 0 {
		return errors.New("a service with backends runs no image or command: " + advice)
	}
	cmd := d.flags.cmd
	own := []string{"stop-grace-period", "detach", "quiet"}
	placing := []string{"constraint", "constraint-add", "constraint-rm"}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		applies := strings.HasPrefix(f.Name, "backend") || slices.Contains(own, f.Name) ||
			slices.Contains(d.flags.forAttached, f.Name) && !slices.Contains(placing, f.Name)
		if err == nil && !applies && cmd.InheritedFlags().Lookup(f.Name) == nil {
			err = fmt.Errorf("--%s doesn't apply to a service with backends, which runs no program: %s", f.Name, advice)
		}
	})
	return err
}

// moveIn prepares a service that loses its last backend for the flags about its program. It gets one replica by default.
func moveIn(d *draft) error {
	if d.backed() || len(d.Service.GetSpec().GetBackends()) == 0 {
		return nil
	}
	d.Spec.Replicas = 1 // its check and constraints stay, for the servers that drain
	if hasProgram(d.Service.GetSpec()) {
		return nil
	}
	if image := d.flags.cmd.Flags().Lookup("image"); image.Changed {
		d.container.Image = image.Value.String()
		d.Spec.Task.Container = api.Container(d.container)
	} else if len(d.args) == 0 {
		return fmt.Errorf("service %s would have no backend and no program: add another with --backend-add, "+
			"move it into the cluster with --image, or remove it with %s", d.Spec.GetName(), advice.RemoveService.For(d.Spec.GetName()))
	}
	return nil
}
