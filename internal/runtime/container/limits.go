package container

import (
	"context"
	"net"
	"strings"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
	"github.com/shoalnet/shoal/internal/runtime/ulimit"
	"github.com/shoalnet/shoal/spec"
)

// withResources are the limits of which this node is capable.
func withResources(r spec.Resources) oci.SpecOpts {
	return func(_ context.Context, _ oci.Client, _ *containers.Container, s *oci.Spec) error {
		res := cgroup.Linux(r)
		if s.Linux.Resources != nil {
			res.Devices = s.Linux.Resources.Devices
		}
		s.Linux.Resources = res
		// Not the protection of who starts it.
		s.Process.OOMScoreAdj = &r.OOMScoreAdj
		return nil
	}
}

// withControlGroups shows a container its own control groups, read-only, so that its
// program can read the limits that it has: Java sizes its heap by them, Go and others
// their threads. With version 2 a control group namespace makes the container's group
// the root, as /proc/self/cgroup has it then; with version 1 the runtime mounts the
// container's group of each hierarchy, and Docker makes no namespace either.
func withControlGroups(_ context.Context, _ oci.Client, _ *containers.Container, s *oci.Spec) error {
	version := cgroup.Mounted()
	if version == 0 {
		return nil // the runtime could mount nothing
	}
	s.Mounts = append(s.Mounts, specs.Mount{Destination: "/sys/fs/cgroup", Type: "cgroup", Source: "cgroup", Options: []string{"ro", "nosuid", "noexec", "nodev"}})
	if version == 2 {
		s.Linux.Namespaces = append(s.Linux.Namespaces, specs.LinuxNamespace{Type: specs.CgroupNamespace})
	}
	return nil
}

// withUlimits sets a container's limits, as high as the runtime may: with one that is
// higher it would not start.
func (e *Executor) withUlimits(b runtime.Box) oci.SpecOpts {
	return func(_ context.Context, _ oci.Client, _ *containers.Container, s *oci.Spec) error {
		limits, err := ulimit.Parse(b.Ulimits)
		if err != nil {
			return err
		}
		pid := e.containerdPID()
		s.Process.Rlimits = nil
		for _, l := range limits {
			set := l.Bound(ulimit.Highest(pid, l.Name))
			if set != l {
				e.log.Warn("a container's limit is lower than requested, because containerd's own limit is lower", "task", b.Name, "asked", l.String(), "given", set.String())
			}
			s.Process.Rlimits = append(s.Process.Rlimits, specs.POSIXRlimit{Type: "RLIMIT_" + strings.ToUpper(set.Name), Soft: set.Soft, Hard: set.Hard})
		}
		return nil
	}
}

// containerdPID is containerd's process, of which the runtime's come; 0 where it is not to
// be seen from here.
func (e *Executor) containerdPID() int {
	c, err := net.DialTimeout("unix", e.cfg.Address, dialTimeout)
	if err != nil {
		return 0
	}
	defer c.Close()
	rc, err := c.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0
	}
	pid := 0
	_ = rc.Control(func(fd uintptr) {
		if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			pid = int(cred.Pid)
		}
	})
	return pid
}
