package tc

import (
	"slices"
	"sync"

	"github.com/cilium/ebpf/btf"
)

// Lacks names what the programs have to do without. The zero value is a kernel that has everything.
type Lacks struct {
	// Bypass: before Linux 6.6 a program on the underlay's device needs a qdisc there, which would take the place
	// of the operator's.
	Bypass bool
	// Large: without BPF_F_ADJ_ROOM_DECAP_L4_UDP, the host bypass leaves packets that the kernel has joined to
	// the VXLAN device.
	Large bool
}

// LacksOf returns what a long-term version of Linux lacks: "6.1" or "6.12".
func LacksOf(version string) (l Lacks, known bool) {
	switch version {
	case "6.1":
		return Lacks{Bypass: true, Large: true}, true
	case "6.12":
		return Lacks{Large: true}, true
	}
	return l, false
}

// Here adds what the running kernel lacks.
func (l Lacks) Here() Lacks {
	k := kernelLacks()
	return Lacks{l.Bypass || k.Bypass, l.Large || k.Large}
}

// CanBypass reports whether the kernel supports the host bypass.
func CanBypass() bool { return !kernelLacks().Bypass }

// kernelLacks asks the kernel's types and not its version, because vendors add features to old versions.
var kernelLacks = sync.OnceValue(func() Lacks {
	types, err := kernelTypes.get().Kernel()
	if err != nil {
		return Lacks{true, true}
	}
	hasValue := func(enum, name string) bool {
		var e *btf.Enum
		return types.TypeByName(enum, &e) == nil && slices.ContainsFunc(e.Values, func(v btf.EnumValue) bool { return v.Name == name })
	}
	return Lacks{
		Bypass: !hasValue("bpf_attach_type", "BPF_TCX_INGRESS"),
		Large:  !hasValue("bpf_adj_room_flags", "BPF_F_ADJ_ROOM_DECAP_L4_UDP"),
	}
})
