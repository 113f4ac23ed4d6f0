package container

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/moby/profiles/seccomp"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// filtered is the filter of a container with a profile and capabilities.
func filtered(t *testing.T, profile string, caps ...string) (*specs.LinuxSeccomp, error) {
	t.Helper()
	s := &oci.Spec{Linux: &specs.Linux{}, Process: &specs.Process{Capabilities: &specs.LinuxCapabilities{Bounding: caps}}}
	err := withSeccomp(profile)(t.Context(), nil, nil, s)
	return s.Linux.Seccomp, err
}

// allows tells whether a filter lets a call pass, as the kernel does: the rules of an
// allowlist add up.
func allows(p *specs.LinuxSeccomp, call string, args ...uint64) bool {
	match := func(s specs.LinuxSyscall) bool {
		return slices.Contains(s.Names, call) && !slices.ContainsFunc(s.Args, func(a specs.LinuxSeccompArg) bool {
			v := uint64(0)
			if int(a.Index) < len(args) {
				v = args[a.Index]
			}
			switch a.Op {
			case specs.OpEqualTo:
				return v != a.Value
			case specs.OpNotEqual:
				return v == a.Value
			case specs.OpLessThan:
				return v >= a.Value
			case specs.OpGreaterThan:
				return v <= a.Value
			case specs.OpMaskedEqual:
				return v&a.Value != a.ValueTwo
			}
			panic(a.Op)
		})
	}
	for _, s := range p.Syscalls {
		if s.Action != p.DefaultAction && match(s) {
			return s.Action == specs.ActAllow
		}
	}
	return p.DefaultAction == specs.ActAllow
}

// TestSeccomp: Docker's own default profile, given as a file, is the default, and which of
// its rules apply depends on the container's capabilities.
func TestSeccomp(t *testing.T) {
	file, err := json.Marshal(seccomp.DefaultProfile())
	if err != nil {
		t.Fatal(err)
	}
	for what, profile := range map[string]string{"built in": "", "as a file": string(file)} {
		plain, err := filtered(t, profile, "CAP_CHOWN")
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		admin, err := filtered(t, profile, "CAP_SYS_ADMIN")
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		for _, call := range []string{"unshare", "mount", "bpf", "setns"} {
			if allows(plain, call) {
				t.Errorf("%s: %s is allowed", what, call)
			}
			if !allows(admin, call) {
				t.Errorf("%s: %s is not allowed with CAP_SYS_ADMIN", what, call)
			}
		}
		if !allows(plain, "read") || allows(plain, "io_uring_setup") {
			t.Errorf("%s: read %v, io_uring_setup %v", what, allows(plain, "read"), allows(plain, "io_uring_setup"))
		}
		if !slices.Contains(plain.Architectures, specs.ArchX86_64) && !slices.Contains(plain.Architectures, specs.ArchAARCH64) {
			t.Errorf("%s: architectures %v", what, plain.Architectures)
		}
	}

	// Whatever the profile, a packet's checksum is not left to the network card.
	for _, profile := range []string{"", string(file), `{"defaultAction":"SCMP_ACT_ALLOW"}`, `{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["chmod"],"action":"SCMP_ACT_ERRNO"}]}`} {
		p, err := filtered(t, profile)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			level, option uint64
			want          bool
		}{{unix.SOL_SOCKET, unix.SO_REUSEADDR, true}, {unix.SOL_TCP, unix.TCP_NODELAY, true}, {unix.SOL_PACKET, 15, false}, {unix.SOL_PACKET, 24, false},
			{unix.SOL_PACKET, unix.PACKET_ADD_MEMBERSHIP, true}, {283, 1, false}, {284, 1, true}} {
			if got := allows(p, "setsockopt", 3, c.level, c.option); got != c.want {
				t.Errorf("profile %.40s: option %d of level %d is allowed: %v", profile, c.option, c.level, got)
			}
		}
	}
	// What a profile does not allow stays so.
	if p, err := filtered(t, `{"defaultAction":"SCMP_ACT_ERRNO","syscalls":[{"names":["read"],"action":"SCMP_ACT_ALLOW"}]}`); err != nil || allows(p, "setsockopt", 3, 1, 1) || !allows(p, "read") {
		t.Errorf("%+v, %v", p, err)
	}
	for profile, want := range map[string]string{`{}`: "no defaultAction", `{"syscalls":[{"names":["read"],"action":"SCMP_ACT_ALLOW"}]}`: "no defaultAction", `{"defaultAction":3}`: "seccomp profile",
		`{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["read"],"name":"write"}]}`: "both 'name' and 'names'"} {
		if _, err := filtered(t, profile); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", profile, err, want)
		}
	}
}
