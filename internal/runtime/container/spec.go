package container

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// defaultPath is PATH where an image says none.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

const defaultShm = 64 << 20 // bytes; Docker's

// specOpts describe the container of a box. Spec is as Prepare returned it: the
// image's own defaults are in it already.
func (e *Executor) specOpts(b runtime.Box, img client.Image, mounts []specs.Mount) []oci.SpecOpts {
	s := b.Spec
	env := []string{"PATH=" + defaultPath, "HOSTNAME=" + b.Hostname}
	if s.TTY {
		env = append(env, "TERM=xterm")
	}
	cwd := s.Dir
	if cwd == "" {
		cwd = "/"
	}
	opts := []oci.SpecOpts{
		oci.WithDefaultSpec(),
		oci.WithEnv(env),
		oci.WithEnv(s.Env),
		oci.WithProcessArgs(append(slices.Clone(s.Entrypoint), s.Command...)...),
		oci.WithProcessCwd(cwd),
		oci.WithHostname(b.Hostname),
		oci.WithCgroup(b.Cgroup),
		withResources(s.Resources),
		withUser(s.User, s.Groups),
		oci.WithoutMounts("/run"), // containerd's own idea; an image's /run is its own, as in Docker
		oci.WithDevShmSize(shmKB(s.ShmSize)),
		withControlGroups, // before the user's mounts, which may cover it
		oci.WithMounts(mounts),
		withSysctls(s, b.Netns != ""),
		e.withUlimits(b),
	}
	if b.Network() != "" {
		opts = append(opts, oci.WithLinuxNamespace(specs.LinuxNamespace{Type: specs.NetworkNamespace, Path: spec.NetnsDir + "/" + b.Network()}))
	} else if own := spec.NetnsDir + "/" + e.cfg.Instance; isOwnNetns(own) { // a lab's node, whose containerd is outside
		opts = append(opts, oci.WithLinuxNamespace(specs.LinuxNamespace{Type: specs.NetworkNamespace, Path: own}))
	} else {
		opts = append(opts, oci.WithHostNamespace(specs.NetworkNamespace))
	}
	if len(s.HostNamespaces) > 0 {
		opts = append(opts, withHostNamespaces(s.HostNamespaces))
	}
	if s.TTY {
		opts = append(opts, oci.WithTTY)
	}
	if s.TTY && b.Rows > 0 && b.Cols > 0 {
		opts = append(opts, oci.WithTTYSize(int(b.Cols), int(b.Rows)))
	}
	if s.ReadOnly {
		opts = append(opts, oci.WithRootFSReadonly())
	}
	for _, d := range s.Devices {
		if host, ctr, perm, err := spec.ParseDevice(d); err == nil {
			opts = append(opts, oci.WithDevices(host, ctr, perm))
		}
	}
	sec := s.Security()
	if s.Privileged {
		// What this node itself has not, runc can't give: the bounding set counts.
		opts = append(opts, oci.WithPrivileged, oci.WithAllCurrentCapabilities, oci.WithHostDevices, oci.WithAllDevicesAllowed, oci.WithWriteableSysfs, oci.WithWriteableCgroupfs)
	} else {
		opts = append(opts, withCapabilities(s.CapAdd, s.CapDrop))
	}
	if sec.SystemPaths {
		opts = append(opts, oci.WithMaskedPaths(nil), oci.WithReadonlyPaths(nil))
	}
	if sec.NoNewPrivileges {
		opts = append(opts, oci.WithNoNewPrivileges)
	} else {
		opts = append(opts, oci.WithNewPrivileges)
	}
	opts = append(opts, withAppArmor(sec.AppArmor, s.Privileged))
	if !sec.Unfiltered {
		opts = append(opts, withSeccomp(sec.Seccomp)) // after the capabilities, on which it depends
	}
	opts = append(opts, oci.WithAnnotations(map[string]string{"net.shoal.task": b.Name}))
	return opts
}

func shmKB(bytes int64) int64 {
	if bytes == 0 {
		bytes = defaultShm
	}
	return max(bytes>>10, 1)
}

// withSysctls: in a network namespace of its own a container may use low ports and
// ICMP sockets without privileges, as Docker has it since 20.10. The shim has set
// these already; runc would refuse network ones for the node's own namespace.
func withSysctls(t spec.TaskSpec, own bool) oci.SpecOpts {
	return func(_ context.Context, _ oci.Client, _ *containers.Container, s *oci.Spec) error {
		if len(t.Sysctls) == 0 {
			return nil
		}
		s.Linux.Sysctl = map[string]string{}
		for k, v := range t.Sysctls {
			if !own && strings.HasPrefix(k, "net.") {
				return fmt.Errorf("sysctl %s would change the node's own network: a task on network host can't set it", k)
			}
			s.Linux.Sysctl[k] = v
		}
		return nil
	}
}

// isOwnNetns reports whether a file stands for the network namespace of the caller.
func isOwnNetns(path string) bool {
	named, err := os.Stat(path)
	own, other := os.Stat("/proc/thread-self/ns/net")
	return err == nil && other == nil && os.SameFile(named, own)
}
