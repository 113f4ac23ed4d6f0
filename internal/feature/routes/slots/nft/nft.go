// Package nft carries package slots in nftables:
//
//	table ip INSTANCE-proxy {  # in the node's namespace
//	  chain source { oifname "sho*" meta skuid 65521 snat to 169.254.1.2 }
//	}
//	table ip shoal-slots {  # in a network's namespace
//	  map slots      { type inet_service : ipv4_addr . inet_service }
//	  chain replicas { iifname "out" ip saddr 169.254.1.2 mark the connection dnat to tcp dport map @slots }
//	}
package nft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/routes/slots"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

const (
	mapSlots = "slots"
	// sweepPeriod is how long the tables go unread while the kernel reports no change.
	sweepPeriod = 30 * time.Second
)

// Kernel implements slots.Kernel. One goroutine at a time may use it.
type Kernel struct {
	HostTable string      // name of the table in the node's namespace
	Notices   *nl.Notices // nil: each Read reads everything

	state  *slots.State
	stamps map[string]nl.Stamp // by namespace, when state was read
	due    time.Time
}

func (k *Kernel) name(netns string) string {
	if netns == "" {
		return k.HostTable
	}
	return reserved.TableSlots
}

func family(v6 bool) nftables.TableFamily {
	if v6 {
		return nftables.TableFamilyIPv6
	}
	return nftables.TableFamilyIPv4
}

func (k *Kernel) rules(p slots.Place) nft.Ruleset {
	rs := nft.Ruleset{Family: family(p.V6), Name: k.name(p.Netns)}
	source, addrType := reserved.ProxyAddr, nftables.TypeIPAddr
	if p.V6 {
		source, addrType = reserved.ProxyAddr6, nftables.TypeIP6Addr
	}
	if p.Netns == "" {
		rs.Chains = []nft.Chain{nft.At(reserved.ProxySource, nft.Join(nft.OIF(reserved.DevEgress+"*"), nft.Of(
			&expr.Meta{Key: expr.MetaKeySKUID, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binary.NativeEndian.AppendUint32(nil, reserved.ProxyUser)},
			&expr.Immediate{Register: 1, Data: source.AsSlice()},
			&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(rs.Family), RegAddrMin: 1},
		)))}
		return rs
	}
	target := nftables.MustConcatSetType(addrType, nftables.TypeInetService)
	rs.Sets = []nft.Set{{Name: mapSlots, Key: nftables.TypeInetService, Data: &target}}
	rs.Chains = []nft.Chain{nft.At(reserved.ProxySlots, nft.Join(
		nft.IIF(reserved.DevOut), nft.SAddr(expr.CmpOpEq, netip.PrefixFrom(source, source.BitLen())),
		nft.L4Proto(unix.IPPROTO_TCP), nft.Of(
			// The mark says that the connection has entered by this node. Package ingress marks its further packets.
			&expr.Immediate{Register: 1, Data: binary.NativeEndian.AppendUint32(nil, spec.NodeMarkBase)},
			&expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true},
			&expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true},
			nft.LoadTransport(1, 2, 2),
			&expr.Lookup{SourceRegister: 1, DestRegister: unix.NFT_REG32_00, IsDestRegSet: true, SetName: mapSlots},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(rs.Family), RegAddrMin: unix.NFT_REG32_00,
				RegProtoMin: unix.NFT_REG32_00 + addrType.Bytes/4},
		)))}
	return rs
}

// Read implements slots.Kernel.
func (k *Kernel) Read(namespaces []string) (*slots.State, error) {
	namespaces = append([]string{""}, namespaces...)
	stamps, same := map[string]nl.Stamp{}, k.state != nil && len(namespaces) == len(k.stamps) && time.Now().Before(k.due)
	for _, netns := range namespaces {
		stamp, ok := k.Notices.At(netns, k.name(netns))
		was, known := k.stamps[netns]
		stamps[netns], same = stamp, same && ok && known && !stamp.Table(was)
	}
	if same {
		return k.state, nil
	}
	state := &slots.State{Tables: map[slots.Place]slots.Table{}}
	for _, netns := range namespaces {
		err := nl.Do(netns, func() error {
			return errors.Join(k.read(slots.Place{Netns: netns}, state), k.read(slots.Place{Netns: netns, V6: true}, state))
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("read %s: %w", slots.Place{Netns: netns}, err)
		}
	}
	if k.state == nil || !maps.EqualFunc(state.Tables, k.state.Tables, func(a, b slots.Table) bool {
		return a.Fault == b.Fault && maps.Equal(a.Slots, b.Slots)
	}) {
		k.state = state
	}
	k.stamps, k.due = stamps, time.Now().Add(sweepPeriod)
	return k.state, nil
}

// read adds a table of the current namespace to a state, if it exists.
func (k *Kernel) read(p slots.Place, to *slots.State) error {
	rs := k.rules(p)
	have, err := nft.Read(rs.Family, rs.Name)
	if err != nil || have == nil {
		return err
	}
	t := slots.Table{Fault: rs.Fault(have), Slots: map[uint16]netip.AddrPort{}}
	elems, err := nft.Elems(rs.Family, rs.Name, mapSlots)
	if err != nil && !errors.Is(err, nft.ErrNoSet) {
		return err
	}
	for _, e := range elems {
		n := len(e.Val) - 4 // the port is padded to 4 bytes
		if addr, ok := netip.AddrFromSlice(e.Val[:max(n, 0)]); ok && len(e.Key) == 2 {
			t.Slots[binary.BigEndian.Uint16(e.Key)] = netip.AddrPortFrom(addr, binary.BigEndian.Uint16(e.Val[n:]))
		}
	}
	to.Tables[p] = t
	return nil
}

// Apply implements slots.Kernel.
func (k *Kernel) Apply(c slots.Change) error {
	k.due = time.Time{}
	rs := k.rules(c.Place)
	err := nl.Do(c.Netns, func() error {
		if c.Delete {
			return nft.DelTable(rs.Family, rs.Name)
		}
		if c.Write {
			if err := rs.Write(); err != nil {
				return err
			}
		}
		var add, remove []nftables.SetElement
		for slot, to := range c.Add {
			add = append(add, nftables.SetElement{
				Key: binary.BigEndian.AppendUint16(nil, slot),
				Val: append(binary.BigEndian.AppendUint16(to.Addr().AsSlice(), to.Port()), 0, 0),
			})
		}
		for _, slot := range c.Remove {
			remove = append(remove, nft.Key(binary.BigEndian.AppendUint16(nil, slot)))
		}
		tx := nft.Begin(rs.Family, rs.Name)
		tx.AddElems(mapSlots, add...)
		tx.DelElems(mapSlots, remove...)
		return tx.Commit()
	})
	if errors.Is(err, fs.ErrNotExist) && !c.Write && len(c.Add) == 0 {
		return nil // it has gone with its namespace
	}
	return err
}

// Cleanup deletes the tables of the node's namespace. The others go with their namespaces.
func (k *Kernel) Cleanup() error {
	return errors.Join(nft.DelTable(family(false), k.HostTable), nft.DelTable(family(true), k.HostTable))
}
