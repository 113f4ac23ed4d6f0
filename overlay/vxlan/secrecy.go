package vxlan

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

func secrecyTable(name string) nft.TableName {
	return nft.TableName{Family: nftables.TableFamilyINet, Name: name}
}

// secrecyRules is the table of overlay.Secrecy. Inside of WireGuard there is VXLAN of encrypted
// networks, and nothing else: neither tasks nor the node's programs reach other nodes by it.
func secrecyRules(o overlay.Secrecy) nft.Ruleset {
	wg := overlay.WireGuardPrefix + "*"
	plain, other := nft.Because(whyPlain, nft.Drop), nft.Because(whyNoVXLAN, nft.Drop)
	rs := nft.Ruleset{Family: nftables.TableFamilyINet, Name: o.Table, Sets: secrecySets(o), Chains: []nft.Chain{
		nft.At(reserved.OnlyIn, append(onlyEncrypted(o, nft.IIFNot, plain), r(nft.IIF(wg), other))...),
		nft.At(reserved.OnlyOut, append(onlyEncrypted(o, nft.OIFNot, plain), r(nft.OIF(wg), other))...),
		nft.At(reserved.OnlyThrough, r(udpTo(o.Port), encryptedVNI, plain), r(nft.IIF(wg), other), r(nft.OIF(wg), other)),
	}}
	if o.Converts { // membersRules has the other encrypted networks
		untracked := r(udpTo(o.Port), vniIn(setConverted), nft.Notrack)
		rs.Chains = append(rs.Chains, nft.At(reserved.EncryptedIn, untracked), nft.At(reserved.EncryptedOut, untracked))
	}
	return rs
}

func secrecySets(o overlay.Secrecy) []nft.Set {
	if !o.Converts {
		return nil
	}
	return []nft.Set{vniSet(setConverted, o.Converted), vniSet(setClosed, o.Closed)}
}

// onlyEncrypted returns rules that accept the VXLAN of encrypted networks in WireGuard, and refuse it on other devices.
func onlyEncrypted(o overlay.Secrecy, deviceIsNot func(string) nft.Rule, refuse nft.Rule) (rules []nft.Rule) {
	port, plain := udpTo(o.Port), deviceIsNot(overlay.WireGuardPrefix+"*")
	if o.Mesh {
		plain = r(plain, deviceIsNot(reserved.DevMesh))
	}
	if o.Converts { // these come first, because a network that has turned encryption off keeps its VNI
		rules = []nft.Rule{r(port, vniIn(setClosed), plain, refuse), r(port, vniIn(setConverted), nft.Accept)}
	}
	return append(rules, r(port, encryptedVNI, plain, refuse), r(port, encryptedVNI, nft.Accept))
}

// encryptedVNI matches the first octet of the VNI, after 8 octets of UDP and 4 of VXLAN (RFC
// 7348, section 5).
var encryptedVNI = nft.Of(nft.LoadTransport(1, 12, 1), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{spec.EncryptedVNI >> 16}})

// secrecyRoute makes the addresses inside of WireGuard unreachable. The routes of its devices
// are more specific.
func secrecyRoute(inside netip.Prefix) *netlink.Route {
	return &netlink.Route{Dst: ipNet(inside), Type: unix.RTN_UNREACHABLE, Priority: overlay.MetricUnreachable, Protocol: overlay.RouteProtocol}
}

// nobody is an address inside of WireGuard that no node has, and no device a route to.
var nobody = net.IPv4(240, 83, 255, 1)

// nobody6 is nobody in spec.EncryptedPrefix6.
var nobody6 = append(net.IP(spec.EncryptedPrefix6.Addr().AsSlice()[:14]), 255, 1)

// observeSecrecy reports the table, nil if there is none.
func (d *Dataplane) observeSecrecy(o overlay.Secrecy) (*overlay.Secrecy, error) {
	var found bool
	err := d.do("", func() error {
		t, err := readTable(secrecyTable(o.Table))
		if err != nil || t == nil {
			return err
		}
		found, o.Fault = true, secrecyRules(o).Fault(t)
		if o.Converts {
			if o.Converted, err = readVNIs(secrecyTable(o.Table), setConverted); err != nil {
				return err
			}
			o.Closed, err = readVNIs(secrecyTable(o.Table), setClosed)
		}
		if adopted := o.Fault == "" && d.secrecy == nil; adopted && err == nil {
			d.keepSecrecy(o)
		}
		return err
	})
	if err != nil || !found {
		return nil, err
	}
	s, err := d.in("")
	if err != nil {
		return nil, err
	}
	reachable := func(ip net.IP) bool {
		rs, err := s.h.RouteGet(ip)
		return err == nil && len(rs) > 0
	}
	if reachable(nobody) || o.V6 && reachable(nobody6) {
		o.Fault = "encrypted networks have a way around WireGuard"
	}
	return &o, nil
}

func (d *Dataplane) putSecrecy(o overlay.Secrecy) error {
	err := d.do("", func() error {
		defer d.keepSecrecy(o)
		return secrecyRules(o).Write()
	})
	if err != nil {
		return err
	}
	s, err := d.in("")
	if err != nil {
		return err
	}
	if err := s.h.RouteReplace(secrecyRoute(spec.EncryptedPrefix)); err != nil {
		return fmt.Errorf("make %s unreachable: %w", spec.EncryptedPrefix, err)
	}
	if !o.V6 {
		return nil
	}
	if err := s.h.RouteReplace(secrecyRoute(spec.EncryptedPrefix6)); err != nil {
		return fmt.Errorf("make %s unreachable: %w", spec.EncryptedPrefix6, err)
	}
	return nil
}

// delSecrecy leaves the routes to another agent in the namespace that has such a table.
func (d *Dataplane) delSecrecy(o overlay.Secrecy) error {
	release(&d.secrecy)
	var others []nft.TableName
	err := d.do("", func() (err error) {
		others, err = nft.OfOtherAgents(d.cfg.Instance, reserved.TableEncrypted)
		return errors.Join(err, delTable(secrecyTable(o.Table)))
	})
	if err != nil || len(others) > 0 {
		return err
	}
	s, err := d.in("")
	if err != nil {
		return err
	}
	_ = s.h.RouteDel(secrecyRoute(spec.EncryptedPrefix6)) // few nodes have it, and some have no IPv6
	if err = s.h.RouteDel(secrecyRoute(spec.EncryptedPrefix)); nl.Absent(err) {
		err = nil
	}
	return err
}
