package container

import (
	"context"
	"errors"
	"fmt"
	goruntime "runtime"
	"slices"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/moby/profiles/seccomp"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// withSeccomp filters a container's system calls: by Docker's default profile, or by the
// user's, in the same format. Which of a profile's rules apply depends on the container's
// capabilities, so it comes after these. What keeps a network's rules true is added to
// either.
func withSeccomp(profile string) oci.SpecOpts {
	return func(_ context.Context, _ oci.Client, _ *containers.Container, s *oci.Spec) error {
		var p *specs.LinuxSeccomp
		var err error
		if profile == "" {
			p, err = seccomp.GetDefaultProfile(s)
		} else {
			p, err = seccomp.LoadProfile(profile, s)
		}
		switch {
		case err != nil:
			return fmt.Errorf("seccomp profile: %w", err)
		case p == nil || p.DefaultAction == "":
			return errors.New("seccomp profile: it has no defaultAction: give it one, like SCMP_ACT_ERRNO")
		}
		if len(p.Architectures) == 0 && goruntime.GOARCH == "amd64" {
			p.Architectures = []specs.Arch{specs.ArchX86_64, specs.ArchX86, specs.ArchX32}
		}
		packetRules(p)
		s.Linux.Seccomp = p
		return nil
	}
}

// packetRules let a container set socket options as far as its profile does, but for those
// with which a packet's checksum is left to the network card, at a place of the program's
// choice: that would change the packet after all rules have seen it (see
// internal/runtime/process, filterCalls). One argument can be compared once in a rule, so
// it takes several.
func packetRules(p *specs.LinuxSeccomp) {
	const (
		solXDP          = 283
		packetVnetHdr   = 15
		packetVnetHdrSz = 24
		level, option   = 1, 2
		callSetsockopt  = 14 // linux/net.h: SYS_SETSOCKOPT
	)
	arg := func(i uint, op specs.LinuxSeccompOperator, v uint64) specs.LinuxSeccompArg {
		return specs.LinuxSeccompArg{Index: i, Op: op, Value: v}
	}
	packet := arg(level, specs.OpEqualTo, unix.SOL_PACKET)
	add := func(call string, action specs.LinuxSeccompAction, args ...specs.LinuxSeccompArg) {
		p.Syscalls = append(p.Syscalls, specs.LinuxSyscall{Names: []string{call}, Action: action, Args: args})
	}
	if p.DefaultAction == specs.ActAllow || p.DefaultAction == specs.ActLog {
		named := func(call string) bool {
			return slices.ContainsFunc(p.Syscalls, func(s specs.LinuxSyscall) bool { return slices.Contains(s.Names, call) })
		}
		if !named("setsockopt") {
			add("setsockopt", specs.ActErrno, arg(level, specs.OpEqualTo, solXDP))
			add("setsockopt", specs.ActErrno, packet, arg(option, specs.OpEqualTo, packetVnetHdr))
			add("setsockopt", specs.ActErrno, packet, arg(option, specs.OpEqualTo, packetVnetHdrSz))
		}
		if !named("socketcall") {
			add("socketcall", specs.ActErrno, arg(0, specs.OpEqualTo, callSetsockopt))
		}
		return
	}
	// take removes a call from what is allowed whatever its arguments, and tells whether it was.
	take := func(call string) (was bool) {
		for i, s := range p.Syscalls {
			if s.Action == specs.ActAllow && len(s.Args) == 0 && slices.Contains(s.Names, call) {
				was = true
				p.Syscalls[i].Names = slices.DeleteFunc(slices.Clone(s.Names), func(n string) bool { return n == call })
			}
		}
		p.Syscalls = slices.DeleteFunc(p.Syscalls, func(s specs.LinuxSyscall) bool { return len(s.Names) == 0 })
		return was
	}
	if take("setsockopt") {
		allow := func(args ...specs.LinuxSeccompArg) { add("setsockopt", specs.ActAllow, args...) }
		allow(arg(level, specs.OpLessThan, unix.SOL_PACKET))
		for l := uint64(unix.SOL_PACKET) + 1; l < solXDP; l++ {
			allow(arg(level, specs.OpEqualTo, l))
		}
		allow(arg(level, specs.OpGreaterThan, solXDP))
		allow(packet, arg(option, specs.OpLessThan, packetVnetHdr))
		for o := uint64(packetVnetHdr) + 1; o < packetVnetHdrSz; o++ {
			allow(packet, arg(option, specs.OpEqualTo, o))
		}
		allow(packet, arg(option, specs.OpGreaterThan, packetVnetHdrSz))
	}
	if take("socketcall") { // of 32-bit programs, for all but setsockopt
		add("socketcall", specs.ActAllow, arg(0, specs.OpLessThan, callSetsockopt))
		add("socketcall", specs.ActAllow, arg(0, specs.OpGreaterThan, callSetsockopt))
	}
}
