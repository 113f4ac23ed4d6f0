// Package nft carries package backends in nftables. The host's namespace has:
//
//	table inet INSTANCE-backends {
//	  map servers   { "shoNETWORK" . 10.0.1.3 : 192.0.2.7 . 5432 }   # and servers-6
//	  set stand-ins { "shoNETWORK" . 10.0.1.3 }                      # and stand-ins-6
//	  chain prerouting   { meta l4proto { tcp, udp } dnat to iifname . ip daddr map @servers }
//	  chain untranslated { ct status ! dnat iifname . ip daddr @stand-ins drop }
//	  chain forward      { oifname "sho*" iifname . ct original ip daddr @stand-ins reject }
//	}
//
// The set repeats the map's keys, because older kernels can't use a map as a set.
package nft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/backends"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

const family = nftables.TableFamilyINet

// Reasons of the rules that drop or reject.
const (
	whyProtocol = "backend-protocol"
	whyInside   = "backend-inside"
)

// Kernel implements backends.Kernel.
type Kernel struct {
	Table   string      // see backends.TableName
	Notices *nl.Notices // nil: each Read reads the table

	last  backends.Table
	stamp nl.Stamp
	due   time.Time // when the table is read again without a notice
}

// setNames returns the names of the map and the set of an IP version.
func setNames(v6 bool) (servers, standIns string) {
	if v6 {
		return "servers-6", "stand-ins-6"
	}
	return "servers", "stand-ins"
}

func (k *Kernel) rules(want backends.Servers) nft.Ruleset {
	link := reserved.DevEgress + "*"
	rs := nft.Ruleset{Family: family, Name: k.Table}
	translate, drop, inside := []nft.Rule{}, []nft.Rule{nft.Join(nft.CTBits(expr.CtKeySTATUS, nft.IPSDstNAT, expr.CmpOpNeq), nft.Accept)}, []nft.Rule{}
	for _, v6 := range []bool{false, true} {
		servers, standIns := sets(want, v6)
		rs.Sets = append(rs.Sets, servers, standIns)
		proto, asked := uint32(unix.NFPROTO_IPV4), uint32(unix.NFT_CT_DST_IP)
		if v6 {
			proto, asked = unix.NFPROTO_IPV6, unix.NFT_CT_DST_IP6
		}
		// Register 1 has the 16 octets of the device's name, and the address follows in register 2.
		device := nft.Join(nft.IIF(link), nft.NFProto(v6), nft.Of(&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}))
		key := nft.Join(device, nft.Of(nft.LoadDst(v6, 2)))
		for _, l4 := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
			translate = append(translate, nft.Join(nft.L4Proto(l4), key, nft.Of(
				&expr.Lookup{SourceRegister: 1, DestRegister: unix.NFT_REG32_00, IsDestRegSet: true, SetName: servers.Name},
				&expr.NAT{Type: expr.NATTypeDestNAT, Family: proto, RegAddrMin: unix.NFT_REG32_00,
					RegProtoMin: unix.NFT_REG32_00 + nft.AddrType(v6).Bytes/4})))
		}
		drop = append(drop, nft.Join(key, nft.In(standIns.Name), nft.Because(whyProtocol, nft.Drop)))
		// The host lets translated connections into a network, because it takes them for those of published ports.
		inside = append(inside, nft.Join(nft.OIF(link), device, nft.Of(nft.CTOrig{Key: asked, Reg: 2}), nft.In(standIns.Name),
			nft.Because(whyInside, nft.Of(&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_ADMIN_PROHIBITED}))))
	}
	rs.Chains = []nft.Chain{nft.At(reserved.ToBackend, translate...), nft.At(reserved.NoBackend, drop...), nft.At(reserved.BackendInside, inside...)}
	return rs
}

// sets returns the map and the set of an IP version, with their elements.
func sets(want backends.Servers, v6 bool) (servers, standIns nft.Set) {
	key := nftables.MustConcatSetType(nftables.TypeIFName, nft.AddrType(v6))
	target := nftables.MustConcatSetType(nft.AddrType(v6), nftables.TypeInetService)
	servers, standIns = nft.Set{Key: key, Data: &target, Fixed: true}, nft.Set{Key: key, Fixed: true}
	servers.Name, standIns.Name = setNames(v6)
	for from, to := range want {
		if from.Addr.Is6() == v6 {
			k := append(nft.IfName(from.Device), from.Addr.AsSlice()...)
			standIns.Elems = append(standIns.Elems, nft.Key(k))
			servers.Elems = append(servers.Elems, nftables.SetElement{Key: k,
				Val: append(binary.BigEndian.AppendUint16(to.Addr().AsSlice(), to.Port()), 0, 0)})
		}
	}
	return servers, standIns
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
	mapName, setName := setNames(v6)
	var elems [2][]nft.Elem
	for i, name := range []string{mapName, setName} {
		var err error
		if elems[i], err = nft.Elems(family, k.Table, name); err != nil && !errors.Is(err, nft.ErrNoSet) {
			return err
		}
	}
	listed := map[string]bool{}
	for _, e := range elems[1] {
		listed[string(e.Key)] = true
	}
	size, right := int(nft.AddrType(v6).Bytes), len(elems[0]) == len(elems[1])
	for _, e := range elems[0] {
		if right = right && listed[string(e.Key)]; len(e.Key) != unix.IFNAMSIZ+size || len(e.Val) != size+4 {
			right = false
			continue
		}
		device, _, _ := bytes.Cut(e.Key[:unix.IFNAMSIZ], []byte{0})
		from, _ := netip.AddrFromSlice(e.Key[unix.IFNAMSIZ:])
		server, _ := netip.AddrFromSlice(e.Val[:size])
		to.Servers[backends.StandIn{Device: string(device), Addr: from}] = netip.AddrPortFrom(server, binary.BigEndian.Uint16(e.Val[size:]))
	}
	if !right {
		to.Fault = "set " + setName + " differs from map " + mapName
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
