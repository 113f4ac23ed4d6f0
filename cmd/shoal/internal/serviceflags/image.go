package serviceflags

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/logins"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
	"github.com/shoalnet/shoal/spec"
)

// imageSettings are about which image a task runs.
var imageSettings = []setting{
	value[bool]{
		name: "with-registry-auth", passive: true, help: "send registry authentication details to the nodes",
		set: setRegistryAuth,
	},
	value[bool]{
		name: "no-resolve-image", passive: true,
		help: "don't query the registry to pin the image to its current digest",
		set:  func(d *draft, keep bool) error { d.flags.noResolve = keep; return nil },
	},
	// An update contacts the registry only when all other flags are valid.
	value[string]{name: "image", on: Update, help: "service image", update: variant{order: late}, set: replaceImage},
	value[string]{
		name: "pull", on: tasks, help: "when to pull the image: always, missing or never (default missing)",
		update: variant{help: "when to pull the image: always, missing or never"},
		set:    inContainer(func(c *spec.Container, when string) error { c.Pull = when; return nil }),
	},
}

// setRegistryAuth notes that logins are to be sent. An update that keeps the image renews the service's login, if the
// user has one.
func setRegistryAuth(d *draft, send bool) error {
	d.flags.registryAuth = send
	if !send || !d.updating() || d.container.Image == "" || d.flags.cmd.Flags().Changed("image") {
		return nil
	}
	login, err := logins.ForImage(d.container.Image)
	if err != nil || login == "" {
		return err
	}
	d.container.RegistryAuth = login
	return d.storeContainer()
}

// checkTask completes a new task with its container, and validates it.
var checkTask = rule{Create | Run, func(d *draft) (err error) {
	if d.attached() || d.backed() {
		return nil
	}
	image, command := d.flags.splitArgs(d.args)
	if image == "" {
		return spec.TaskSpec{Command: command, Container: d.container}.Validate()
	}
	if err := spec.ValidateImage(image); err != nil {
		if !isPath(image) {
			return err
		}
		noun := map[Command]string{Create: "svc create --name NAME", Run: "run"}[d.flags.command]
		return fmt.Errorf("%q is a program installed on the node, not an image: write: shoal %s [flags] -- %s",
			image, noun, strings.Join(d.args, " "))
	}
	if d.flags.command == Run || d.flags.registryAuth {
		if d.container.RegistryAuth, err = logins.ForImage(image); err != nil {
			return err
		}
	}
	task, err := api.ToTaskSpec(d.Spec.Task)
	if err != nil {
		return err
	}
	task.Container, d.Spec.Task.Container = d.container, api.Container(d.container)
	return task.Validate()
}}

func isPath(s string) bool {
	return strings.HasPrefix(s, "/") || strings.HasPrefix(s, "./") || strings.HasPrefix(s, "../")
}

// replaceImage gives a service another image.
func replaceImage(d *draft, image string) (err error) {
	if d.Spec.Task.Container == nil {
		return fmt.Errorf("service %s runs a program installed on the nodes, not an image: "+
			"create another service for the image", d.Spec.Name)
	}
	if err := spec.ValidateImage(image); err != nil {
		if !isPath(image) {
			return err
		}
		return fmt.Errorf("%q is a program, not an image: to make it the service's command, "+
			"write: shoal svc update %s -- %s", image, d.Spec.Name, image)
	}
	d.container.Image = image
	if d.flags.registryAuth {
		if d.container.RegistryAuth, err = logins.ForImage(image); err != nil {
			return err
		}
	}
	d.Spec.Task.Container = api.Container(d.container)
	if d.flags.noResolve {
		return nil
	}
	err = d.flags.pin(d.ctx, d.Service, d.Spec.Task.Container, "")
	d.container.Image = d.Spec.Task.Container.Image
	return err
}

// PinImage adds the current digest to the image of a spec that Service returned for args.
func (f *Flags) PinImage(ctx context.Context, s *shoalv1.ServiceSpec, args []string) error {
	c := s.Task.Container
	if c == nil || f.noResolve || c.Pull == spec.PullNever {
		return nil
	}
	image, command := f.splitArgs(args)
	return f.pin(ctx, nil, c, looksLikeProgram("svc create --name "+s.Name, image, command))
}

// pin adds the current digest to an image, so that all replicas run the same one. If the image can't be resolved, it
// stays as it is, and pin prints a warning with the hint. of is the service that is updated, or nil.
func (f *Flags) pin(ctx context.Context, of *shoalv1.Service, c *shoalv1.Container, hint string) error {
	req := &shoalv1.ImageResolveRequest{Image: c.Image, Auth: c.RegistryAuth, Pull: c.GetPull()}
	resp, err := f.agent().Node.ImageResolve(ctx, req)
	var answered *connect.Error
	switch {
	case errors.As(err, &answered):
		fmt.Fprintf(f.cmd.ErrOrStderr(), "shoal: %s%s: can't resolve the tag to a digest, "+
			"so nodes may run different versions of the image\n", client.Message(err), hint)
	case err != nil:
		return err // no agent answers
	case f.agent().KeepsImage(ctx, of, resp):
		c.Image = of.Spec.Task.Container.Image
		fmt.Fprintf(f.cmd.ErrOrStderr(), "warning: %s: service %s keeps the image that it has\n",
			resp.RegistryError, of.Spec.Name)
	default:
		c.Image = resp.Ref
		if warning := imagecheck.StandIn(resp); warning != "" {
			fmt.Fprintln(f.cmd.ErrOrStderr(), "warning: "+warning)
		}
	}
	return nil
}

// looksLikeProgram adds to the failure of an image's pull that its name is a
// program of this node.
func looksLikeProgram(noun, image string, command []string) string {
	if strings.ContainsAny(image, "/:@.") {
		return ""
	}
	for _, d := range []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"} {
		if fi, err := os.Stat(d + "/" + image); err == nil && fi.Mode()&0o111 != 0 {
			return fmt.Sprintf("; to run the program %s/%s of the node, write: shoal %s [flags] -- %s", d, image, noun, shellcmd.Join(append([]string{image}, command...)...))
		}
	}
	return ""
}
