package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"connectrpc.com/connect"
	shellquote "github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/spec"
)

// containerFlags are those of run and svc create for tasks from images.
type containerFlags struct {
	entrypoint, pull, shmSize, pid, ipc, uts            string
	mounts, volumes, tmpfs, caps, dropCaps, security    []string
	devices, ulimits, sysctls, groups                   []string
	readOnly, privileged, init, registryAuth, noResolve bool
	entrypointGiven                                     bool
	service                                             bool // of svc create
}

func (t *containerFlags) add(f *pflag.FlagSet, service bool) {
	t.service = service
	f.StringArrayVar(&t.mounts, "mount", nil, "attach a filesystem mount, type=…,source=…,target=… (repeatable)")
	f.BoolVar(&t.readOnly, "read-only", false, "mount the container's root filesystem as read only")
	f.StringSliceVar(&t.caps, "cap-add", nil, "add a Linux capability, like NET_ADMIN, or ALL (repeatable)")
	f.StringSliceVar(&t.dropCaps, "cap-drop", nil, "drop a Linux capability, or ALL (repeatable)")
	f.StringArrayVar(&t.sysctls, "sysctl", nil, "set a sysctl in the container, NAME=VALUE (repeatable)")
	f.StringArrayVar(&t.ulimits, "ulimit", nil, "set a ulimit, NAME=SOFT[:HARD] (repeatable)")
	f.BoolVar(&t.init, "init", false, "run an init inside the container that forwards signals and reaps processes")
	if service {
		f.StringVar(&t.entrypoint, "entrypoint", "", "overwrite the image's entrypoint with this command line, quoted as in a shell")
		f.StringSliceVar(&t.groups, "group", nil, "add a supplementary group for the user (repeatable)")
		f.BoolVar(&t.registryAuth, "with-registry-auth", false, "send registry authentication details to the nodes")
		f.BoolVar(&t.noResolve, "no-resolve-image", false, "don't query the registry to pin the image to its current digest")
	} else {
		f.StringVar(&t.entrypoint, "entrypoint", "", "overwrite the image's entrypoint with this program")
		f.StringSliceVar(&t.groups, "group-add", nil, "add a supplementary group for the user (repeatable)")
		f.StringVar(&t.pid, "pid", "", "PID namespace to use: host, or the container's own if empty")
		f.StringVar(&t.ipc, "ipc", "", "IPC namespace and /dev/shm to use: host, or the container's own if empty")
		f.StringVar(&t.uts, "uts", "", "UTS namespace (host name) to use: host, or the container's own if empty")
		f.StringArrayVarP(&t.volumes, "volume", "v", nil, "mount a volume, [SOURCE:]TARGET[:OPTIONS]; a source with a / is a path on the node (repeatable)")
	}
	f.StringArrayVar(&t.tmpfs, "tmpfs", nil, "mount a tmpfs, TARGET[:OPTIONS], like /run:size=64m (repeatable)")
	f.StringVar(&t.pull, "pull", "", "when to pull the image: always, missing or never (default missing)")
	f.BoolVar(&t.privileged, "privileged", false, "give extended privileges: all capabilities, and the node's devices")
	f.StringArrayVar(&t.security, "security-opt", nil, "security option: no-new-privileges, seccomp=unconfined, seccomp=FILE or apparmor=PROFILE (repeatable)")
	f.StringArrayVar(&t.devices, "device", nil, "add a device of the node, HOST[:CONTAINER[:rwm]] (repeatable)")
	f.StringVar(&t.shmSize, "shm-size", "", "size of /dev/shm, like 128m (default 64m)")
}

// addUpdate adds what svc update has of them: lists with -add, as Docker has them.
func (t *containerFlags) addUpdate(f *pflag.FlagSet) {
	f.StringArrayVar(&t.mounts, "mount-add", nil, "add or update a mount, as in 'svc create --mount' (repeatable)")
	f.StringArrayVar(&t.tmpfs, "tmpfs-add", nil, "add or update a tmpfs mount, TARGET[:OPTIONS] (repeatable)")
	f.BoolVar(&t.readOnly, "read-only", false, "mount the container's root filesystem as read only")
	f.StringSliceVar(&t.caps, "cap-add", nil, "add a Linux capability (repeatable)")
	f.StringSliceVar(&t.dropCaps, "cap-drop", nil, "drop a Linux capability (repeatable)")
	f.StringArrayVar(&t.sysctls, "sysctl-add", nil, "add or update a sysctl, NAME=VALUE (repeatable)")
	f.StringArrayVar(&t.ulimits, "ulimit-add", nil, "set a ulimit, NAME=SOFT[:HARD] (repeatable)")
	f.StringSliceVar(&t.groups, "group-add", nil, "add a supplementary group for the user (repeatable)")
	f.StringArrayVar(&t.devices, "device-add", nil, "add a device of the node, HOST[:CONTAINER[:rwm]] (repeatable)")
	f.BoolVar(&t.init, "init", false, "run an init inside the container that forwards signals and reaps processes")
	f.BoolVar(&t.privileged, "privileged", false, "give extended privileges: all capabilities, and the node's devices")
	f.StringVar(&t.pull, "pull", "", "when to pull the image: always, missing or never")
	f.StringVar(&t.shmSize, "shm-size", "", "size of /dev/shm, like 128m")
	f.StringArrayVar(&t.security, "security-opt", nil, "replace all security options (repeatable)")
}

// container is what the flags say of an image; with none, that they say nothing.
func (t *containerFlags) container(image string) (spec.Container, error) {
	c := spec.Container{Image: image, Pull: t.pull, ReadOnly: t.readOnly, Privileged: t.privileged, CapAdd: t.caps, CapDrop: t.dropCaps, SecurityOpt: slices.Clone(t.security),
		Devices: t.devices, Ulimits: t.ulimits, Groups: t.groups, Init: t.init}
	if t.entrypointGiven {
		c.Entrypoint = []string{t.entrypoint}
		if t.service {
			var err error
			if c.Entrypoint, err = entrypointWords(t.entrypoint); err != nil {
				return c, err
			}
		}
	}
	for i, o := range c.SecurityOpt {
		// Docker's client reads the profile, too.
		if file, ok := strings.CutPrefix(o, "seccomp="); ok && file != "unconfined" && file != "builtin" && !strings.HasPrefix(file, "{") {
			profile, err := readText(file)
			if err != nil {
				return c, fmt.Errorf("--security-opt %s: %w", o, err)
			}
			c.SecurityOpt[i] = "seccomp=" + strings.TrimSpace(profile)
		}
	}
	for _, parse := range []struct {
		values []string
		fn     func(string) (spec.Mount, error)
	}{{t.mounts, spec.ParseMount}, {t.volumes, spec.ParseVolume}, {t.tmpfs, spec.ParseTmpfs}} {
		for _, v := range parse.values {
			m, err := parse.fn(v)
			if err != nil {
				return c, err
			}
			c.Mounts = append(c.Mounts, m)
		}
	}
	for _, kv := range t.sysctls {
		k, v, ok := strings.Cut(kv, "=")
		if !ok || k == "" {
			return c, fmt.Errorf("--sysctl %q: want NAME=VALUE", kv)
		}
		if c.Sysctls == nil {
			c.Sysctls = map[string]string{}
		}
		c.Sysctls[k] = v
	}
	var err error
	if c.HostNamespaces, err = spec.ParseHostNamespaces(t.pid, t.ipc, t.uts); err != nil {
		return c, err
	}
	if t.shmSize != "" {
		n, err := spec.ParseBytes(t.shmSize)
		if err != nil {
			return c, fmt.Errorf("--shm-size: %w", err)
		}
		c.ShmSize = n
	}
	return c, nil
}

// entrypointWords returns the words of a service's --entrypoint, split as a shell does. As in
// Docker, 'run --entrypoint' is one program instead. An empty one takes the image's away.
func entrypointWords(s string) ([]string, error) {
	words, err := shellquote.Split(s)
	if err != nil {
		return nil, fmt.Errorf("--entrypoint %q: %w", s, err)
	}
	if len(words) == 0 {
		words = []string{""}
	}
	return words, nil
}

// imageArgs tells an image and its arguments from a program of the node, which
// goes after --.
func imageArgs(cmd *cobra.Command, args []string) (image string, command []string) {
	if len(args) == 0 || cmd.ArgsLenAtDash() == 0 {
		return "", args
	}
	return args[0], args[1:]
}

// checkImage says what the first word is, if it is no image.
func checkImage(noun, image string, command []string) error {
	if err := spec.ValidateImage(image); err != nil {
		if strings.HasPrefix(image, "/") || strings.HasPrefix(image, "./") || strings.HasPrefix(image, "../") {
			return fmt.Errorf("%q is a program installed on the node, not an image: write: shoal %s [flags] -- %s", image, noun, strings.Join(append([]string{image}, command...), " "))
		}
		return err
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
			return fmt.Sprintf("; to run the program %s/%s of the node, write: shoal %s [flags] -- %s", d, image, noun, strings.Join(append([]string{image}, command...), " "))
		}
	}
	return ""
}

// pin gives an image the digest that it has now, so that all replicas are one
// image. What can't be resolved stays as it is, said as Docker says it. of is
// the service that is updated, or nil.
func (c *cli) pin(ctx context.Context, of *shoalv1.Service, ct *spec.Container) (warning string, err error) {
	resp, err := c.node().ImageResolve(ctx, connect.NewRequest(&shoalv1.ImageResolveRequest{Image: ct.Image, Auth: ct.RegistryAuth}))
	var answered *connect.Error
	if err != nil && !errors.As(err, &answered) {
		return "", err // no agent answers
	}
	if err != nil {
		return client.Message(err), nil
	}
	if ct.Image = resp.Msg.Ref; c.api().KeepsImage(ctx, of, resp.Msg) {
		ct.Image = of.Spec.Task.Container.Image
		fmt.Fprintf(c.err, "warning: %s: service %s keeps the image that it has\n", resp.Msg.RegistryError, of.Spec.Name)
	}
	return "", nil
}

// setContainer fills in what a task from an image is.
func (c *cli) setContainer(t *shoalv1.TaskSpec, cf *containerFlags, noun, image string, command []string, service, noHealth bool) error {
	ct, err := cf.container(image)
	if err != nil {
		return err
	}
	if image == "" {
		return spec.TaskSpec{Command: command, Container: ct}.Validate()
	}
	if err := checkImage(noun, image, command); err != nil {
		return err
	}
	ts, err := api.ToTaskSpec(t)
	if err != nil {
		return err
	}
	if !service || cf.registryAuth {
		if ct.RegistryAuth, err = registryAuth(image); err != nil {
			return err
		}
	}
	ts.Container = ct
	if noHealth {
		ts.Health = &spec.HealthCheck{Disabled: true}
		t.Health = api.HealthCheck(ts.Health)
	}
	if err := ts.Validate(); err != nil {
		return err
	}
	t.Container = api.Container(ct)
	return nil
}

// pinImage is pin for a service that is to be made.
func (c *cli) pinImage(ctx context.Context, t *shoalv1.TaskSpec, cf *containerFlags, noun, image string, command []string) error {
	if t.Container == nil || cf.noResolve || t.Container.Pull == spec.PullNever {
		return nil
	}
	ct := api.ToContainer(t.Container)
	why, err := c.pin(ctx, nil, &ct)
	if err != nil {
		return err
	}
	if why != "" {
		fmt.Fprintf(c.err, "shoal: %s%s: can't resolve the tag to a digest, so nodes may run different versions of the image\n", why, looksLikeProgram(noun, image, command))
	}
	t.Container = api.Container(ct)
	return nil
}
