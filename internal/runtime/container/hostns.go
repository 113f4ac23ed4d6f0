package container

import (
	"context"
	"slices"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/shoalnet/shoal/spec"
)

// withHostNamespaces leaves a container in namespaces of the node. Use it after the mounts.
func withHostNamespaces(names []string) oci.SpecOpts {
	return func(ctx context.Context, client oci.Client, c *containers.Container, s *oci.Spec) error {
		kinds := map[string]specs.LinuxNamespaceType{spec.PIDNamespace: specs.PIDNamespace, spec.IPCNamespace: specs.IPCNamespace, spec.UTSNamespace: specs.UTSNamespace}
		s.Linux.Namespaces = slices.DeleteFunc(s.Linux.Namespaces, func(n specs.LinuxNamespace) bool {
			return slices.ContainsFunc(names, func(name string) bool { return kinds[name] == n.Type })
		})
		if slices.Contains(names, spec.UTSNamespace) {
			s.Hostname = "" // it would rename the node
		}
		if !slices.Contains(names, spec.IPCNamespace) {
			return nil
		}
		// A mount of mqueue is of the namespace that it is made in. Shared memory is a file system of its own.
		return withShm("/dev/shm")(ctx, client, c, s)
	}
}
