package ingress

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// SourcePorts keeps the NAT of tasks' outgoing traffic off some ports of one namespace: the
// published ports on the host, and the ports of the [Local] balancers in a network's namespace.
// Otherwise a client's packets to such a port could be taken for replies to a task.
// It exists only where one of these ports is among those that NAT uses.
type SourcePorts struct {
	Netns string
	V6    bool
	// Taken lists the ports as sorted ranges with spaces between them: "tcp:40000-40999".
	Taken string
	Fault string
}

type sourcePortsKey struct {
	netns string
	v6    bool
}

// Key implements Object.
func (o SourcePorts) Key() any { return sourcePortsKey{o.Netns, o.V6} }

// String implements Object.
func (o SourcePorts) String() string { return o.label() + " avoid " + o.Taken + fault(o.Fault) }

func (SourcePorts) rank() int       { return rankSetting }
func (o SourcePorts) place() string { return o.Netns }
func (o SourcePorts) label() string { return "tasks' source ports" + six(o.V6) }

// PortRange is the ports from First to Last, both included. The zero value is empty.
type PortRange struct{ First, Last uint16 }

// Has reports whether a port is in the range.
func (r PortRange) Has(port uint16) bool { return r.First != 0 && r.First <= port && port <= r.Last }

func (r PortRange) size() int {
	if r.First == 0 {
		return 0
	}
	return int(r.Last-r.First) + 1
}

var (
	// highPorts are those that package overlay gives to tasks' traffic.
	highPorts = PortRange{32768, 65535}
	// lowPorts stand in if nearly all high ports are published. They are above the usual ports of
	// servers, and below the dynamic ones.
	lowPorts = PortRange{16384, spec.MinDynamicPort - 1}
)

// The kernel picks a connection's port from one range, and drops the packet if all ports of the range
// are in use for that destination. So ranges must not be small.
const (
	minKept  = 256
	minSpare = 1024
)

// Ranges returns the ranges of a protocol that are taken.
func (o SourcePorts) Ranges(protocol string) (out []PortRange) {
	for text := range strings.FieldsSeq(o.Taken) {
		var r PortRange
		if _, err := fmt.Sscanf(text, protocol+":%d-%d", &r.First, &r.Last); err == nil {
			out = append(out, r)
		}
	}
	return out
}

// Free returns the source ports for a protocol. A connection whose port is in one of the kept ranges
// keeps it, or gets another port of that range. All others get a port of spare, which is empty if
// no port is left.
func (o SourcePorts) Free(protocol string) (kept []PortRange, spare PortRange) {
	taken := o.Ranges(protocol)
	bySize := func(a, b PortRange) int { return cmp.Compare(a.size(), b.size()) }
	kept = highPorts.without(taken)
	spare = slices.MaxFunc(append(slices.Clone(kept), PortRange{}), bySize)
	if spare.size() < minSpare {
		spare = slices.MaxFunc(append(lowPorts.without(taken), spare), bySize)
	}
	return slices.DeleteFunc(kept, func(r PortRange) bool { return r.size() < minKept || r == spare }), spare
}

// without returns the parts of r that are in none of some sorted ranges.
func (r PortRange) without(taken []PortRange) (out []PortRange) {
	next := int(r.First)
	for _, t := range taken {
		if last := min(int(t.First)-1, int(r.Last)); next <= last {
			out = append(out, PortRange{uint16(next), uint16(last)})
		}
		next = max(next, int(t.Last)+1)
	}
	if next <= int(r.Last) {
		out = append(out, PortRange{uint16(next), r.Last})
	}
	return out
}

// takenPorts collects the ports of one SourcePorts, by protocol.
type takenPorts map[string][]uint16

// take notes that NAT must not use a port in a namespace.
func (b *builder) take(netns string, v6 bool, protocol string, port uint16) {
	k := sourcePortsKey{netns, v6}
	if b.taken[k] == nil {
		b.taken[k] = takenPorts{}
	}
	if highPorts.Has(port) || lowPorts.Has(port) {
		b.taken[k][protocol] = append(b.taken[k][protocol], port)
	}
}

// sourcePorts adds a SourcePorts for each namespace that needs one.
func (b *builder) sourcePorts() {
	for k, taken := range b.taken {
		var texts []string
		for _, protocol := range slices.Sorted(maps.Keys(taken)) {
			ports := slices.Compact(slices.Sorted(slices.Values(taken[protocol])))
			if !highPorts.Has(ports[len(ports)-1]) {
				continue
			}
			for len(ports) > 0 {
				n := 1
				for n < len(ports) && ports[n] == ports[n-1]+1 {
					n++
				}
				texts = append(texts, fmt.Sprintf("%s:%d-%d", protocol, ports[0], ports[n-1]))
				ports = ports[n:]
			}
		}
		if texts != nil {
			b.Add(SourcePorts{Netns: k.netns, V6: k.v6, Taken: strings.Join(texts, " ")})
		}
	}
}
