package lab

import (
	"cmp"
	"context"
	"fmt"
)

// A Cut drops some of the IP packets from one node to another. Packets in the other direction pass.
type Cut struct {
	From, To string // "": any node
	// Port limits the cut to TCP and UDP packets with this destination port. 0 drops all packets.
	Port uint16
}

func (c Cut) String() string {
	to := cmp.Or(c.To, "any node")
	if c.Port != 0 {
		to = fmt.Sprintf("port %d of %s", c.Port, to)
	}
	return fmt.Sprintf("from %s to %s", cmp.Or(c.From, "any node"), to)
}

// Cut adds cuts. Each lasts until [Lab.Uncut], also across boots and [Lab.Heal].
func (l *Lab) Cut(ctx context.Context, cuts ...Cut) error { return l.setRules(ctx, cuts, true) }

// Uncut ends cuts. It ignores those that don't exist.
func (l *Lab) Uncut(ctx context.Context, cuts ...Cut) error { return l.setRules(ctx, cuts, false) }

// setRules gives each cut a table of its own, so that one can end while others last.
func (l *Lab) setRules(ctx context.Context, cuts []Cut, add bool) error {
	script := ""
	for _, c := range cuts {
		rule, err := l.ruleOf(c)
		if err != nil {
			return fmt.Errorf("cut %s: %w", c, err)
		}
		name := fmt.Sprintf("bridge %s-cut-%s-%s-%d", partitionTable, c.From, c.To, c.Port)
		script += table(name, chain("filter", "forward", rule))
		if !add {
			script += "delete table " + name + "\n"
		}
	}
	return runNft(ctx, l.underlay(), script)
}

// ruleOf lets ARP and neighbour discovery pass, because the open direction needs their answers.
func (l *Lab) ruleOf(c Cut) (string, error) {
	match := ""
	for _, end := range [][2]string{{"iifname", c.From}, {"oifname", c.To}} {
		if end[1] == "" {
			continue
		}
		n, err := l.find(end[1])
		if err != nil {
			return "", err
		}
		if n.Site != "" {
			return "", fmt.Errorf("%s is in site %s: name nodes on the underlay, or use a partition", n.Name, n.Site)
		}
		match += fmt.Sprintf("%s %q ", end[0], n.Name)
	}
	if c.Port != 0 {
		match += fmt.Sprintf("meta l4proto { tcp, udp } th dport %d ", c.Port)
	}
	return "ether type arp accept\nicmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept\n" + match + "drop", nil
}
