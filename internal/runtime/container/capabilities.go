package container

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/oci"
)

// dockerCaps are Docker's default capabilities
// (https://docs.docker.com/engine/containers/run/#runtime-privilege-and-linux-capabilities).
var dockerCaps = []string{
	"CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FSETID", "CAP_FOWNER", "CAP_MKNOD", "CAP_NET_RAW", "CAP_SETGID", "CAP_SETUID",
	"CAP_SETFCAP", "CAP_SETPCAP", "CAP_NET_BIND_SERVICE", "CAP_SYS_CHROOT", "CAP_KILL", "CAP_AUDIT_WRITE",
}

func withCapabilities(add, drop []string) oci.SpecOpts {
	return func(ctx context.Context, c oci.Client, ctr *containers.Container, s *oci.Spec) error {
		caps, err := capabilities(dockerCaps, add, drop)
		if err != nil {
			return err
		}
		if err := oci.WithCapabilities(caps)(ctx, c, ctr, s); err != nil {
			return err
		}
		// As Docker since 20.10: what a program may have it does not pass on.
		s.Process.Capabilities.Inheritable, s.Process.Capabilities.Ambient = nil, nil
		return nil
	}
}

// capabilities are Docker's rules for --cap-add and --cap-drop.
func capabilities(base, add, drop []string) ([]string, error) {
	norm := func(list []string) (all bool, out []string, err error) {
		for _, c := range list {
			c = strings.ToUpper(c)
			if c == "ALL" || c == "CAP_ALL" {
				all = true
				continue
			}
			if !strings.HasPrefix(c, "CAP_") {
				c = "CAP_" + c
			}
			if !slices.Contains(allCaps, c) {
				return false, nil, fmt.Errorf("capability %q is unknown: use a name of capabilities(7), like NET_ADMIN, or ALL", c)
			}
			out = append(out, c)
		}
		return all, out, nil
	}
	addAll, adds, err := norm(add)
	if err != nil {
		return nil, err
	}
	dropAll, drops, err := norm(drop)
	if err != nil {
		return nil, err
	}
	var out []string
	switch {
	case addAll:
		out = slices.Clone(allCaps)
	case dropAll:
	default:
		out = slices.Clone(base)
	}
	out = slices.DeleteFunc(out, func(c string) bool { return slices.Contains(drops, c) })
	for _, c := range adds {
		if !slices.Contains(out, c) {
			out = append(out, c)
		}
	}
	return out, nil
}

// allCaps are those of capabilities(7), Linux 5.9 and later.
var allCaps = []string{
	"CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_DAC_READ_SEARCH", "CAP_FOWNER", "CAP_FSETID", "CAP_KILL", "CAP_SETGID", "CAP_SETUID", "CAP_SETPCAP",
	"CAP_LINUX_IMMUTABLE", "CAP_NET_BIND_SERVICE", "CAP_NET_BROADCAST", "CAP_NET_ADMIN", "CAP_NET_RAW", "CAP_IPC_LOCK", "CAP_IPC_OWNER",
	"CAP_SYS_MODULE", "CAP_SYS_RAWIO", "CAP_SYS_CHROOT", "CAP_SYS_PTRACE", "CAP_SYS_PACCT", "CAP_SYS_ADMIN", "CAP_SYS_BOOT", "CAP_SYS_NICE",
	"CAP_SYS_RESOURCE", "CAP_SYS_TIME", "CAP_SYS_TTY_CONFIG", "CAP_MKNOD", "CAP_LEASE", "CAP_AUDIT_WRITE", "CAP_AUDIT_CONTROL", "CAP_SETFCAP",
	"CAP_MAC_OVERRIDE", "CAP_MAC_ADMIN", "CAP_SYSLOG", "CAP_WAKE_ALARM", "CAP_BLOCK_SUSPEND", "CAP_AUDIT_READ", "CAP_PERFMON", "CAP_BPF", "CAP_CHECKPOINT_RESTORE",
}
