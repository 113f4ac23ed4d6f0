// Package fwrule writes the commands that Shoal suggests where another program's firewall drops
// its packets. They accept these packets only, and keep the operator's rules.
package fwrule

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/shoalnet/shoal/internal/base/shellcmd"
)

// Place is where new rules go: before a rule of a chain, or at the chain's end.
type Place struct {
	// Tool is the iptables command that manages the table, like "ip6tables"; "": nft does.
	// iptables can't read a table any more once nft has added a rule to it.
	Tool     string
	Table    string // with its family, like "inet filter"
	Chain    string
	Handle   uint64 // of the rule, for nft
	Position int    // of the rule, from 1 on; 0: the chain's end
}

// Match selects packets. Its zero fields select all.
type Match struct {
	In, Out  string // prefixes of interface names
	From, To []netip.Addr
	Protocol string // like "udp"
	Port     int    // destination; needs a Protocol
	FromPort bool   // Port is the source port
	// Invited selects replies, and connections whose destination the host has translated.
	Invited bool
}

// maxAddrs bounds the addresses in a command. More are written as ManyAddrs.
const maxAddrs = 32

// ManyAddrs stands for a list of addresses that is too long to show.
const ManyAddrs = "ADDRESSES"

// Accept returns a shell command, without single quotes, that accepts the packets of each match.
func (p Place) Accept(matches ...Match) string {
	var commands []string
	for _, m := range matches {
		if p.Tool == "" {
			commands = append(commands, p.nft(m)...)
		} else {
			commands = append(commands, p.iptables(m, "ACCEPT"))
		}
	}
	return strings.Join(commands, " && ")
}

// Jump returns a command that sends the packets of a match through another chain. It needs a Tool.
func (p Place) Jump(m Match, chain string) string { return p.iptables(m, chain) }

// Delete returns a command that removes the rule at a place.
func (p Place) Delete() string {
	if p.Tool == "" {
		return fmt.Sprintf("nft delete rule %s %s handle %d", p.Table, shellcmd.Quote(p.Chain), p.Handle)
	}
	return fmt.Sprintf("%s -D %s %d", p.command(), shellcmd.Quote(p.Chain), p.Position)
}

// command returns the Tool with its table.
func (p Place) command() string {
	if _, table, _ := strings.Cut(p.Table, " "); table != "filter" {
		return p.Tool + " -t " + table
	}
	return p.Tool
}

// words collects the parts of a command.
type words []string

func (w *words) add(when bool, format string, args ...any) {
	if when {
		*w = append(*w, fmt.Sprintf(format, args...))
	}
}

func (p Place) iptables(m Match, target string) string {
	w := words{p.command()}
	w.add(p.Position == 0, "-A %s", shellcmd.Quote(p.Chain))
	w.add(p.Position > 0, "-I %s %d", shellcmd.Quote(p.Chain), p.Position)
	w.add(m.In != "", "-i %s+", m.In)
	w.add(m.Out != "", "-o %s+", m.Out)
	w.add(len(m.From) > 0, "-s %s", list(m.From))
	w.add(len(m.To) > 0, "-d %s", list(m.To))
	w.add(m.Protocol != "", "-p %s", m.Protocol)
	w.add(m.Port != 0, "--%s %d", m.side(), m.Port)
	w.add(m.Invited, "-m conntrack --ctstate DNAT,ESTABLISHED,RELATED")
	return strings.Join(append(w, "-j", target), " ")
}

func (p Place) nft(m Match) []string {
	w := words{"nft"}
	w.add(p.Position == 0, "add rule %s %s", p.Table, shellcmd.Quote(p.Chain))
	w.add(p.Position > 0, "insert rule %s %s handle %d", p.Table, shellcmd.Quote(p.Chain), p.Handle)
	w.add(m.In != "", `iifname "%s*"`, m.In)
	w.add(m.Out != "", `oifname "%s*"`, m.Out)
	w = append(w, nftAddrs("saddr", m.From)...)
	w = append(w, nftAddrs("daddr", m.To)...)
	w.add(m.Port == 0 && m.Protocol != "", "meta l4proto %s", m.Protocol)
	w.add(m.Port != 0, "%s %s %d", m.Protocol, m.side(), m.Port)
	rule := strings.Join(w, " ")
	if m.Invited {
		return []string{rule + " ct status dnat accept", rule + " ct state established,related accept"}
	}
	return []string{rule + " accept"}
}

func (m Match) side() string {
	if m.FromPort {
		return "sport"
	}
	return "dport"
}

func nftAddrs(field string, addrs []netip.Addr) []string {
	if len(addrs) == 0 {
		return nil
	}
	family := "ip"
	if addrs[0].Is6() {
		family = "ip6"
	}
	if len(addrs) == 1 {
		return []string{family, field, list(addrs)}
	}
	return []string{family, field, "{", list(addrs), "}"} // the spaces keep a shell from expanding it
}

func list(addrs []netip.Addr) string {
	if len(addrs) > maxAddrs {
		return ManyAddrs
	}
	texts := make([]string, len(addrs))
	for i, a := range addrs {
		texts[i] = a.String()
	}
	return strings.Join(texts, ",")
}
