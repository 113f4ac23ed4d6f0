package nft

import (
	"bytes"
	"errors"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

// Sets and chains of a network's table for egress addresses. The first four are by the task's device.
const (
	setBound  = "egress-tasks"
	mapVia    = "egress-via"  // to the connection mark
	mapFar    = "egress-far"  // to the source on the way to another node
	mapNear   = "egress-near" // to the source on the egress link
	setExits  = "egress-exits"
	mapLinks  = "egress-links"
	setDirect = "egress-direct"

	chainMark  = "egress-mark"
	chainGuard = "egress-guard"
)

// whyEgress is the reason of the rules that refuse a bound task's connections.
const whyEgress = "egress"

// onLink has the addresses that mean something on this node only.
var onLink = map[fam]netip.Prefix{false: netip.MustParsePrefix("169.254.0.0/16"), true: spec.EgressPrefix6}

var (
	loadIIF    = &expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}
	loadCTMark = &expr.Ct{Key: expr.CtKeyMARK, Register: 1}
	setCTMark  = &expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true}
	ctEgress   = r(nft.Of(loadCTMark), nft.Masked(spec.MarkKindMask, reserved.MarkFloating))
	// ctEgressHere matches connections that leave by this node.
	ctEgressHere = nft.Of(loadCTMark, compare(expr.CmpOpEq, u32(reserved.MarkFloating)...))
	// ctFirst matches a connection's first packet. Later ones have their translation, even without a reply.
	ctFirst = r(ctNew, nft.CTBits(expr.CtKeySTATUS, nft.IPSConfirmed, expr.CmpOpEq))
)

// addEgress adds the sets, chains and rules for egress addresses to a network's table.
//
// A bound task's connection gets the holder's number as its mark, and takes the route of that node's replies. It
// travels with the floating address as its source. So the holder needs to know nothing about the task, and treats it
// like a connection that entered by the task's node.
func addEgress(rs *nft.Ruleset, o ingress.Table) {
	f, vx, out, all := fam(o.V6), ingress.VXLANDev, ingress.OutDev, ingress.PortRange{}
	foreignDst := notIn(nft.DAddr, o.Prefixes())
	source := nft.Of(nft.LoadSrc(o.V6, 1))
	outward := r(nft.Of(loadIIF), nft.In(setBound), foreignDst, nft.DAddr(expr.CmpOpNeq, onLink[f]),
		nft.Of(nft.LoadDst(o.V6, 1)), nft.NotIn(setDirect), ctOriginal)
	dev := nftables.TypeIFName
	rs.Sets = append(rs.Sets,
		nft.Set{Name: setBound, Key: dev}, nft.Set{Name: mapVia, Key: dev, Data: &nftables.TypeMark},
		nft.Set{Name: mapFar, Key: dev, Data: f.addr()}, nft.Set{Name: mapNear, Key: dev, Data: f.addr()},
		nft.Set{Name: setExits, Key: *f.addr()}, nft.Set{Name: mapLinks, Key: *f.addr(), Data: f.addr()},
		nft.Set{Name: setDirect, Key: *f.addr()})
	prepend(rs, reserved.Entered,
		r(nft.IIF(vx), source, nft.In(setExits), foreignDst, ctNew, fromMAC(mapNodes), nft.Of(setCTMark)),
		r(outward, nft.Jump(chainMark)))
	rs.Chains = append(rs.Chains,
		nft.Chain{Name: chainMark, Rules: []nft.Rule{
			r(ctFirst, notSYN, nft.Return),
			r(ctFirst, nft.Of(loadIIF, lookUp(mapVia), setCTMark)),
			r(ctEgress, nft.Of(loadCTMark, &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4,
				Mask: u32(^uint32(0)), Xor: u32(reserved.MarkFloating ^ spec.NodeMarkBase)}, setMark)),
		}},
		nft.At(reserved.EgressGuard, r(outward, nft.Jump(chainGuard))),
		nft.Chain{Name: chainGuard, Rules: []nft.Rule{
			r(ctEgressHere, nft.Return),
			r(nft.OIF(vx), ctEgress, nft.Return),
			r(isTCP, nft.Because(whyEgress, resetTCP)),
			nft.Because(whyEgress, f.reject()),
		}},
		nft.At(reserved.EgressSource,
			r(ctEgressHere, nft.Of(loadIIF), f.snatBy(mapNear, all)),
			r(ctEgress, nft.OIF(vx), nft.Of(loadIIF), f.snatBy(mapFar, all)),
			r(ctEgress, ctOriginal, nft.Drop), // the answer of a rule that refuses the connection passes
			r(nft.IIF(vx), nft.OIF(out), source, f.snatBy(mapLinks, all))),
	)
}

// prepend puts rules before those of a hook's chain.
func prepend(rs *nft.Ruleset, h reserved.Hook, rules ...nft.Rule) {
	c := &rs.Chains[slices.IndexFunc(rs.Chains, func(c nft.Chain) bool { return c.Name == h.Chain })]
	c.Rules = append(rules, c.Rules...)
}

// boundElems returns the elements that a Bound has, and those that it must not have.
func boundElems(o ingress.Bound) (there, gone []elem) {
	k := nft.IfName(o.Dev)
	there = []elem{{set: setBound, key: k}}
	way := []elem{
		{set: mapVia, key: k, val: u32(reserved.MarkFloating | uint32(o.Via))},
		{set: mapFar, key: k, val: o.Addr.AsSlice()}, {set: mapNear, key: k, val: o.Link.AsSlice()},
	}
	if o.Via == ingress.NoHolder {
		return there, way
	}
	return append(there, way...), nil
}

func exitElems(o ingress.Exit) []elem {
	k := o.Addr.AsSlice()
	return []elem{{set: setExits, key: k}, {set: mapLinks, key: k, val: o.Link.AsSlice()}}
}

func directElem(o ingress.Direct) elem { return elem{set: setDirect, key: o.Addr.AsSlice()} }

// observeEgress reads the elements of egress addresses in a network's table.
func observeEgress(f fam, t *nft.Table, ns string, want ingress.State, have *ingress.State) error {
	bound, err1 := f.readSets(t, setBound, mapVia, mapFar, mapNear)
	exits, err2 := f.readSets(t, setExits, mapLinks)
	direct, err3 := f.readSets(t, setDirect)
	for k := range bound.keys() {
		o := ingress.Bound{Netns: ns, Dev: string(bytes.TrimRight([]byte(k), "\x00")), V6: bool(f)}
		if w, ok := want.Get(o.Key()).(ingress.Bound); ok {
			o = w
		}
		if !bound.match(boundElems(o)) {
			o.Fault = "its elements differ"
		}
		have.Add(o)
	}
	for k := range exits.keys() {
		o := ingress.Exit{Netns: ns, Addr: addrOf([]byte(k))}
		if _, ok := exits[setExits][k]; ok {
			o.Link = addrOf(exits[mapLinks][k].val)
		}
		have.Add(o)
	}
	for k := range direct.keys() {
		have.Add(ingress.Direct{Netns: ns, Addr: addrOf([]byte(k))})
	}
	return errors.Join(err1, err2, err3)
}

// checkBound marks the tasks whose connections are still to be checked, and forgets those that are gone.
func (d *Dataplane) checkBound(want ingress.State, have *ingress.State) {
	for k, o := range have.All() {
		if o, ok := o.(ingress.Bound); ok && o.Fault == "" && d.settled[k] != ingress.Object(o) {
			o.Fault = unsettled
			have.Add(o)
		}
	}
	for k := range d.settled {
		if want.Get(k) == nil && have.Get(k) == nil {
			delete(d.settled, k)
		}
	}
}

func (d *Dataplane) putBound(o ingress.Bound) error {
	f := famOf(o)
	there, gone := boundElems(o)
	if err := errors.Join(f.put(ingress.NetnsTable, there...), f.remove(ingress.NetnsTable, gone...)); err != nil {
		return err
	}
	direct, err := f.elems(ingress.NetnsTable, setDirect)
	if err != nil {
		return err
	}
	keepers := ingress.Numbers(o.Keepers)
	err = resetOutgoing(o, func(c nft.Conn) bool {
		if to := c.Orig.Dst.Addr(); c.Mark == 0 {
			_, node := direct[string(to.AsSlice())]
			return !node && !onLink[f].Contains(to) // it began before the task was bound
		}
		// Without a holder, it isn't known yet whether the last one goes on.
		source, via := c.Reply.Dst.Addr(), int(c.Mark&^spec.MarkKindMask)
		return o.Addr.IsValid() && source != o.Addr && source != o.Link || o.Keepers != "" && !slices.Contains(keepers, via)
	})
	if err == nil {
		d.settled[o.Key()] = o
	}
	return err
}

func (d *Dataplane) delBound(o ingress.Bound) error {
	if err := famOf(o).remove(ingress.NetnsTable, slices.Concat(boundElems(o))...); err != nil {
		return err
	}
	if was, ok := d.settled[o.Key()].(ingress.Bound); ok {
		return resetOutgoing(was, func(c nft.Conn) bool { return c.Mark != 0 })
	}
	return nil
}

// resetOutgoing ends the connections to the outside that a task has begun, and that stale selects. It aborts the
// task's sockets of open ones, because a program that waits for an answer sends nothing that could be refused.
// A SYN that is sent again, and the next datagram, take the new way.
func resetOutgoing(o ingress.Bound, stale func(nft.Conn) bool) error {
	open := map[nft.Tuple]bool{}
	err := famOf(o).dropFlows(func(c nft.Conn) bool {
		outgoing := c.Orig.Src.Addr() == o.Task && c.Reply.Dst.Addr() != o.Task && c.Reply.Src == c.Orig.Dst
		if !outgoing || !stale(c) {
			return false
		}
		if c.Open && c.Proto == unix.IPPROTO_TCP {
			open[c.Orig] = true
		}
		return true
	})
	return errors.Join(err, abort(o.TaskNetns, open))
}
