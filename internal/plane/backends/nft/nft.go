// Package nft carries package backends in nftables. The host's namespace has:
//
//	table inet INSTANCE-backends {
//	  map servers   { "shoNETWORK" . 10.0.1.3 : 192.0.2.7 . 5432 }   # and servers-6
//	  map ports     { "shoNETWORK" . 10.0.1.4 . 80 : 192.0.2.8 . 80 }   # and ports-6
//	  set stand-ins { "shoNETWORK" . 10.0.1.3 }                      # and stand-ins-6
//	  chain prerouting   { meta l4proto { tcp, udp } dnat to iifname . ip daddr map @servers }   # and @ports
//	  chain untranslated { ct status ! dnat iifname . ip daddr @stand-ins drop }
//	  chain forward      { oifname "sho*" iifname . ct original ip daddr @stand-ins reject }
//	  chain input        { iifname . ct original ip daddr @stand-ins snat to ip daddr }
//	}
//
// The set repeats the maps' addresses, because older kernels can't use a map as a set. They can't reject before routing
// either, so a connection to a port that a server lacks passes on to the chain forward.
package nft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/backends"
)

const family = nftables.TableFamilyINet

// Reasons of the rules that drop or reject.
const (
	whyProtocol = "backend-protocol"
	whyInside   = "backend-inside"
	whyPort     = "backend-port"
)

// Kernel implements backends.Kernel.
type Kernel struct {
	Table   string      // see backends.TableName
	Notices *nl.Notices // nil: each Read reads the table

	last  backends.Table
	stamp nl.Stamp
	due   time.Time // when the table is read again without a notice
}

// setNames returns the names of the maps and the set of an IP version.
func setNames(v6 bool) (servers, ports, standIns string) {
	if v6 {
		return "servers-6", "ports-6", "stand-ins-6"
	}
	return "servers", "ports", "stand-ins"
}

func (k *Kernel) rules(want backends.Servers) nft.Ruleset {
	link := reserved.DevEgress + "*"
	rs := nft.Ruleset{Family: family, Name: k.Table}
	translated := nft.CTBits(expr.CtKeySTATUS, nft.IPSDstNAT, expr.CmpOpNeq)
	isNew := nft.CTBits(expr.CtKeySTATE, expr.CtStateBitNEW, expr.CmpOpNeq)
	routed := nft.Of(&expr.Fib{Register: 1, FlagDADDR: true, ResultADDRTYPE: true},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binary.NativeEndian.AppendUint32(nil, unix.RTN_UNICAST)})
	reject := func(code uint8) nft.Rule {
		return nft.Of(&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: code})
	}
	var translate, inside, own []nft.Rule
	drop := []nft.Rule{nft.Join(translated, nft.Accept)}
	for _, v6 := range []bool{false, true} {
		servers, ports, standIns := sets(want, v6)
		rs.Sets = append(rs.Sets, servers, ports, standIns)
		proto, asked, words := uint32(unix.NFPROTO_IPV4), uint32(unix.NFT_CT_DST_IP), nft.AddrType(v6).Bytes/4
		if v6 {
			proto, asked = unix.NFPROTO_IPV6, unix.NFT_CT_DST_IP6
		}
		// Register 1 has the 16 octets of the device's name, and the address follows in register 2.
		device := nft.Join(nft.IIF(link), nft.NFProto(v6), nft.Of(&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}))
		key, wasKey := nft.Join(device, nft.Of(nft.LoadDst(v6, 2))), nft.Join(device, nft.Of(nft.CTOrig{Key: asked, Reg: 2}))
		by := func(set string) nft.Rule {
			return nft.Of(&expr.Lookup{SourceRegister: 1, DestRegister: unix.NFT_REG32_00, IsDestRegSet: true, SetName: set},
				&expr.NAT{Type: expr.NATTypeDestNAT, Family: proto, RegAddrMin: unix.NFT_REG32_00, RegProtoMin: unix.NFT_REG32_00 + words})
		}
		for _, l4 := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
			translate = append(translate, nft.Join(nft.L4Proto(l4), key, by(servers.Name)),
				nft.Join(nft.L4Proto(l4), key, nft.Of(nft.LoadTransport(unix.NFT_REG32_04+words, 2, 2)), by(ports.Name)))
			drop = append(drop, nft.Join(key, nft.In(standIns.Name), nft.L4Proto(l4), isNew, routed, nft.Accept))
		}
		drop = append(drop, nft.Join(key, nft.In(standIns.Name), nft.Because(whyProtocol, nft.Drop)))
		// The host lets translated connections into a network, because it takes them for those of published ports.
		inside = append(inside,
			nft.Join(nft.OIF(link), wasKey, nft.In(standIns.Name), nft.Because(whyInside, reject(unix.NFT_REJECT_ICMPX_ADMIN_PROHIBITED))),
			nft.Join(key, nft.In(standIns.Name), nft.CTBits(expr.CtKeySTATUS, nft.IPSDstNAT, expr.CmpOpEq),
				nft.Because(whyPort, reject(unix.NFT_REJECT_ICMPX_PORT_UNREACH))))
		own = append(own, nft.Join(wasKey, nft.In(standIns.Name),
			nft.Of(nft.LoadDst(v6, 1), &expr.NAT{Type: expr.NATTypeSourceNAT, Family: proto, RegAddrMin: 1})))
	}
	rs.Chains = []nft.Chain{nft.At(reserved.ToBackend, translate...), nft.At(reserved.NoBackend, drop...),
		nft.At(reserved.BackendInside, inside...), nft.At(reserved.BackendHere, own...)}
	return rs
}

// sets returns the maps and the set of an IP version, with their elements.
func sets(want backends.Servers, v6 bool) (servers, ports, standIns nft.Set) {
	key := nftables.MustConcatSetType(nftables.TypeIFName, nft.AddrType(v6))
	target := nftables.MustConcatSetType(nft.AddrType(v6), nftables.TypeInetService)
	servers, standIns = nft.Set{Key: key, Data: &target, Fixed: true}, nft.Set{Key: key, Fixed: true}
	ports = nft.Set{Key: nftables.MustConcatSetType(nftables.TypeIFName, nft.AddrType(v6), nftables.TypeInetService), Data: &target, Fixed: true}
	servers.Name, ports.Name, standIns.Name = setNames(v6)
	withPort := func(b []byte, port uint16) []byte {
		return append(binary.BigEndian.AppendUint16(slices.Clone(b), port), 0, 0)
	}
	listed := map[string]bool{}
	for from, to := range want {
		if from.Addr.Is6() != v6 {
			continue
		}
		k, val := append(nft.IfName(from.Device), from.Addr.AsSlice()...), withPort(to.Addr().AsSlice(), to.Port())
		if !listed[string(k)] {
			standIns.Elems, listed[string(k)] = append(standIns.Elems, nft.Key(k)), true
		}
		if from.Port == 0 {
			servers.Elems = append(servers.Elems, nftables.SetElement{Key: k, Val: val})
		} else {
			ports.Elems = append(ports.Elems, nftables.SetElement{Key: withPort(k, from.Port), Val: val})
		}
	}
	return servers, ports, standIns
}

// Read implements backends.Kernel.
func (k *Kernel) Read() (backends.Table, error) {
	now := time.Now()
	stamp, noticed := k.Notices.At("", k.Table)
	if noticed && now.Before(k.due) && !stamp.Table(k.stamp) {
		return k.last, nil
	}
	var out backends.Table
	err := nl.Do("", func() error {
		have, err := nft.Read(family, k.Table)
		if err != nil || have == nil {
			return err
		}
		out = backends.Table{Exists: true, Fault: k.rules(nil).Fault(have), Servers: backends.Servers{}}
		return errors.Join(k.readSets(false, &out), k.readSets(true, &out))
	})
	if err != nil {
		return out, fmt.Errorf("read table %s: %w", k.Table, err)
	}
	k.last, k.stamp, k.due = out, stamp, nl.NextSweep(now, len(out.Servers))
	return out, nil
}

// readSets adds the servers of an IP version to a table.
func (k *Kernel) readSets(v6 bool, to *backends.Table) error {
	servers, ports, standIns := setNames(v6)
	var elems [3][]nft.Elem
	for i, name := range []string{servers, ports, standIns} {
		var err error
		if elems[i], err = nft.Elems(family, k.Table, name); err != nil && !errors.Is(err, nft.ErrNoSet) {
			return err
		}
	}
	listed, mapped := map[string]bool{}, map[string]bool{}
	for _, e := range elems[2] {
		listed[string(e.Key)] = true
	}
	size := int(nft.AddrType(v6).Bytes)
	end := unix.IFNAMSIZ + size
	for _, e := range slices.Concat(elems[0], elems[1]) {
		if len(e.Key) != end && len(e.Key) != end+4 || len(e.Val) != size+4 {
			mapped[""] = true
			continue
		}
		mapped[string(e.Key[:end])] = true
		device, _, _ := bytes.Cut(e.Key[:unix.IFNAMSIZ], []byte{0})
		from := backends.StandIn{Device: string(device)}
		if from.Addr, _ = netip.AddrFromSlice(e.Key[unix.IFNAMSIZ:end]); len(e.Key) > end {
			from.Port = binary.BigEndian.Uint16(e.Key[end:])
		}
		server, _ := netip.AddrFromSlice(e.Val[:size])
		to.Servers[from] = netip.AddrPortFrom(server, binary.BigEndian.Uint16(e.Val[size:]))
	}
	if !maps.Equal(listed, mapped) {
		to.Fault = "set " + standIns + " differs from map " + servers
	}
	return nil
}

// Set implements backends.Kernel.
func (k *Kernel) Set(want backends.Servers, have backends.Table) error {
	k.due = time.Time{}
	return nl.Do("", func() (err error) {
		switch rs := k.rules(want); {
		case len(want) == 0:
			err = nft.DelTable(family, k.Table)
		case !have.Exists || have.Fault != "":
			err = rs.Write()
		default:
			err = rs.WriteElems()
		}
		if err != nil {
			return fmt.Errorf("write table %s: %w", k.Table, err)
		}
		return forget(want, have.Servers)
	})
}

// forget deletes the connections of the translations that are gone. A new connection from the same port would otherwise
// follow one of them, after its stand-in has gone to another server.
func forget(want, had backends.Servers) error {
	type way struct {
		standIn netip.Addr
		server  netip.AddrPort
	}
	gone := map[uint8]map[way]bool{unix.AF_INET: {}, unix.AF_INET6: {}}
	for from, to := range had {
		if want[from] == to {
			continue
		}
		if from.Addr.Is4() {
			gone[unix.AF_INET][way{from.Addr, to}] = true
		} else {
			gone[unix.AF_INET6][way{from.Addr, to}] = true
		}
	}
	var errs []error
	for af, ways := range gone {
		if len(ways) == 0 {
			continue
		}
		conns, err := nft.Conns(af)
		errs = append(errs, err)
		for _, c := range conns {
			if c.DstNAT && ways[way{c.Orig.Dst.Addr(), c.Reply.Src}] {
				errs = append(errs, c.Delete())
			}
		}
	}
	return errors.Join(errs...)
}

// Cleanup deletes the table.
func (k *Kernel) Cleanup() error { return nft.DelTable(family, k.Table) }
