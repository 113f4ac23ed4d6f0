package nft

import (
	"context"
	"encoding/binary"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/ingress"
)

// DropRules lists the host's nftables rules that drop or reject packets of one of the
// ports, whoever sends them. Rules that follow one which accepts some senders are left out,
// because the other nodes may be among these. So are rules that name ports by a set or range.
//
// It may be called at any time, from any goroutine.
func (d *Dataplane) DropRules(_ context.Context, ports []int) ([]ingress.DropRule, error) {
	var out []ingress.DropRule
	err := d.do("", func() (err error) {
		out, err = dropRules(ports)
		return err
	})
	return out, err
}

func dropRules(ports []int) ([]ingress.DropRule, error) {
	tables, in, err := foreignTables()
	if err != nil {
		return nil, err
	}
	var out []ingress.DropRule
	for _, t := range tables {
		if !in.carries(t.Family) {
			continue
		}
		for _, ch := range t.Chains {
			chosen := false // some senders were accepted before
			for i, r := range ch.Rules {
				x := parse(r)
				chosen = chosen || x.accepts && x.selects
				if x.drops && !x.selects && !chosen && slices.Contains(ports, x.port) {
					out = append(out, dropRule(t, ch.Name, i, x.port)...)
				}
			}
		}
	}
	slices.SortFunc(out, func(a, b ingress.DropRule) int { return strings.Compare(a.String(), b.String()) })
	return out, nil
}

var portProtocol = regexp.MustCompile(`\b(tcp|udp)\b`)

// dropRule describes a chain's rule that drops a port. It returns nothing if the rule sees only
// forwarded packets, which aren't the nodes' own.
func dropRule(t *nft.Table, chain string, index, port int) []ingress.DropRule {
	f, at := nftFirewall(t), map[string]bool{}
	for name, ch := range t.Chains {
		if ch.Hook >= 0 && slices.ContainsFunc(f.reached(name), func(r foreignRule) bool { return r.before.Chain == chain }) {
			at[ch.At()] = true
		}
	}
	if at[reserved.Forward] && len(at) == 1 {
		return nil
	}
	r := f.chains[chain].rules[index]
	return []ingress.DropRule{{Table: t.String(), Chain: chain, Handle: r.before.Handle, Port: port, Position: r.before.Position, Tool: r.before.Tool,
		Protocol: portProtocol.FindString(r.text), FromPort: strings.Contains(r.text, "sport"),
		Outgoing: (at[reserved.Output] || at[reserved.Postrouting]) && !at[reserved.Input] && !at[reserved.Prerouting]}}
}

// portRule is what a rule does, as far as guessing takes it.
type portRule struct {
	port           int // that it compares with; 0: none
	drops, accepts bool
	selects        bool // it is for some senders only, or for some interfaces other than lo
}

func parse(r nft.KernelRule) portRule {
	var x portRule
	iface := false // the next comparison is with an interface
	r.Each(func(name string, data []byte) {
		switch name {
		case "reject":
			x.drops = true
		case "immediate":
			if v := nft.Attr(data, unix.NFTA_IMMEDIATE_DATA, unix.NFTA_DATA_VERDICT, unix.NFTA_VERDICT_CODE); len(v) == 4 {
				x.drops = x.drops || number(v) == nft.VerdictDrop
				x.accepts = number(v) == nft.VerdictAccept
			}
		case "lookup":
			x.selects = true
		case "payload":
			x.selects = x.selects || number(nft.Attr(data, unix.NFTA_PAYLOAD_BASE)) != unix.NFT_PAYLOAD_TRANSPORT_HEADER
		case "meta":
			key := number(nft.Attr(data, unix.NFTA_META_KEY))
			iface = key == unix.NFT_META_IIF || key == unix.NFT_META_IIFNAME
		case "cmp":
			v := nft.Attr(data, unix.NFTA_CMP_DATA, unix.NFTA_DATA_VALUE)
			if iface {
				x.selects = x.selects || !(strings.TrimRight(string(v), "\x00") == "lo" || len(v) == 4 && native.Uint32(v) == 1)
			} else if len(v) == 2 && number(nft.Attr(data, unix.NFTA_CMP_OP)) == unix.NFT_CMP_EQ {
				x.port = int(binary.BigEndian.Uint16(v))
			}
			iface = false
		}
	})
	return x
}

// number reads an attribute of 32 bits; -1 if it is missing.
func number(b []byte) int {
	if len(b) != 4 {
		return -1
	}
	return int(binary.BigEndian.Uint32(b))
}
