package nft

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/google/nftables/expr"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

func isSourceChain(name string) bool { return name == reserved.SourcePorts.Chain }

// within matches packets whose port at an offset of the transport header is in a range.
func within(offset uint32, ports ingress.PortRange) nft.Rule {
	port := func(p uint16) []byte { return binary.BigEndian.AppendUint16(nil, p) }
	return nft.Of(nft.LoadTransport(1, offset, 2),
		&expr.Range{Op: expr.CmpOpEq, Register: 1, FromData: port(ports.First), ToData: port(ports.Last)})
}

// sourceChain translates tasks' outgoing connections before the overlay's masquerade does. Only a
// connection's first translation counts. pending says that flows with taken ports may still exist.
func sourceChain(o ingress.SourcePorts, pending bool) nft.Chain {
	f := fam(o.V6)
	c := nft.At(reserved.SourcePortsOut, r(nft.OIFNot(ingress.OutDev), nft.Return))
	if o.Netns == "" {
		c = nft.At(reserved.SourcePorts, r(nft.OIF(ingress.DevPrefix+"*"), nft.Return), r(notIn(nft.SAddr, egress[f]), nft.Return))
	}
	for _, protocol := range []string{spec.TCP, spec.UDP, spec.SCTP} {
		if o.Ranges(protocol) == nil {
			continue
		}
		is := nft.L4Proto(protoNum(protocol))
		kept, spare := o.Free(protocol)
		for _, k := range kept {
			c.Rules = append(c.Rules, r(is, within(0, k), nft.MasqTo(k.First, k.Last)))
		}
		rest := nft.MasqTo(spare.First, spare.Last)
		if spare == (ingress.PortRange{}) {
			rest = nft.Drop
		}
		c.Rules = append(c.Rules, r(is, rest))
	}
	// The digest of the ports tells a change that leaves the rules as they are.
	state := nft.Digest(f.nft(), append(r(c.Rules...).Exprs, &expr.Immediate{Data: []byte(o.Taken)})...)
	if pending {
		state += " and resetting"
	}
	for i := range c.Rules {
		c.Rules[i].Comment = fmt.Sprintf("source ports %d %s", i, state)
	}
	return c
}

// observeSourcePorts reports the chain of a namespace's table, if it is there.
func observeSourcePorts(f fam, t *nft.Table, netns string, want ingress.State, have *ingress.State) {
	is := t.Chains[reserved.SourcePorts.Chain]
	if is == nil {
		return
	}
	o := ingress.SourcePorts{Netns: netns, V6: bool(f)}
	if w, ok := want.Get(o.Key()).(ingress.SourcePorts); ok {
		o = w
	}
	c := sourceChain(o, false)
	if is.Hook != int(*c.Hook) || is.Prio != c.Prio || is.Policy != nfAccept ||
		!slices.EqualFunc(is.Rules, c.Rules, func(a nft.KernelRule, b nft.Rule) bool { return a.Comment == b.Comment }) {
		o.Fault = "its rules differ"
	}
	have.Add(o)
}

// nfAccept is NF_ACCEPT of linux/netfilter.h.
const nfAccept = 1

// tableOf returns the name of the table in a namespace.
func (d *Dataplane) tableOf(netns string) string {
	if netns == "" {
		return d.table
	}
	return ingress.NetnsTable
}

// putSourcePorts writes the chain, and then takes the ports from the flows that have them.
func (d *Dataplane) putSourcePorts(o ingress.SourcePorts) error {
	write := func(pending bool) error {
		c, t := sourceChain(o, pending), nft.Begin(famOf(o).nft(), d.tableOf(o.Netns))
		t.AddChain(c)
		t.FlushChain(c.Name)
		for _, x := range c.Rules {
			t.AddRule(c.Name, x)
		}
		if err := t.Commit(); err != nil {
			return fmt.Errorf("write chain %s: %w", c.Name, err)
		}
		return nil
	}
	err := write(true)
	if err != nil && d.delSourcePorts(o) == nil { // a chain can't change its hook
		err = write(true)
	}
	if err != nil {
		return err
	}
	if err := dropTaken(o); err != nil {
		return err
	}
	return write(false)
}

func (d *Dataplane) delSourcePorts(o ingress.SourcePorts) error {
	t := nft.Begin(famOf(o).nft(), d.tableOf(o.Netns))
	t.FlushChain(reserved.SourcePorts.Chain)
	t.DelChain(reserved.SourcePorts.Chain)
	return t.Commit()
}

// dropTaken deletes tasks' outgoing flows that were given a port that is taken now. Their next
// packet gets another port. Open connections of TCP and SCTP would not survive that, so they stay:
// their peer can't open a second connection between the same ports anyway.
func dropTaken(o ingress.SourcePorts) error {
	taken := map[byte][]ingress.PortRange{}
	for _, protocol := range []string{spec.TCP, spec.UDP, spec.SCTP} {
		taken[protoNum(protocol)] = o.Ranges(protocol)
	}
	return famOf(o).dropFlows(func(f nft.Conn) bool {
		from, given := f.Orig.Src.Addr(), f.Reply.Dst.Addr()
		outgoing := from != given && (isOut(from) || isOut(given)) && f.Orig.Dst == f.Reply.Src
		return outgoing && !f.Open &&
			slices.ContainsFunc(taken[f.Proto], func(r ingress.PortRange) bool { return r.Has(f.Reply.Dst.Port()) })
	})
}
