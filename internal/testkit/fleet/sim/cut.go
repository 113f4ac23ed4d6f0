package sim

import (
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
)

// Network has the commands of "ip -batch" that prepare the process's network namespace for machines.
//
// Packets to a machine that is off vanish in the device void, and so do those that a cut drops. An error in sending
// would tell an agent that its own network is broken. The local routes come late, so that a cut's rules precede them.
const Network = `link set lo up
link add void type veth peer name void-peer
link set void arp off up
link set void-peer up
route add 100.64.0.0/10 dev void
route add default dev void table 100
rule add pref 1000 lookup local
rule delete pref 0
`

// cut stands for the packets to one machine that are lost.
type cut struct {
	to   netip.Addr
	port uint16 // 0: all
}

// Drop loses the machine's packets to another machine. With a port, it loses only those to that port of TCP and UDP.
func (m *Machine) Drop(to netip.Addr, port uint16) error {
	c := cut{to, port}
	if slices.Contains(m.cuts, c) {
		return nil
	}
	m.cuts = append(m.cuts, c)
	return m.rules("add", c)
}

// Reconnect ends all Drops of the machine.
func (m *Machine) Reconnect() error {
	cuts := m.cuts
	m.cuts = nil
	return m.rules("delete", cuts...)
}

func (m *Machine) rules(verb string, cuts ...cut) error {
	var batch strings.Builder
	for _, c := range cuts {
		// The preference and the protocol only tell the rules of different cuts apart.
		rule := fmt.Sprintf("rule %s pref %d protocol %d lookup 100", verb, 100+int(c.to.As4()[3]), m.Addr.As4()[3])
		if c.port != 0 {
			fmt.Fprintf(&batch, "%s from %s to %s dport %d\n", rule, m.Addr, c.to, c.port)
			continue
		}
		// An echo request doesn't show which machine has sent it, so both ends of the cut ignore all of them.
		fmt.Fprintf(&batch, "%[1]s to %[2]s ipproto 1\n%[1]s to %[3]s ipproto 1\n%[1]s from %[2]s to %[3]s\n", rule, m.Addr, c.to)
	}
	if batch.Len() == 0 {
		return nil
	}
	ip := exec.Command("ip", "-batch", "-")
	ip.Stdin = strings.NewReader(batch.String())
	if out, err := ip.CombinedOutput(); err != nil {
		return fmt.Errorf("%s the cuts of %s: %w: %s", verb, m.Name, err, out)
	}
	return nil
}
