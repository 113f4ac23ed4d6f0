package vxlan

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

const ipForward6 = "net.ipv6.conf.all.forwarding"

// host6Rules is the table of overlay.Router6: the same for IPv6 as the ends of hostRules'
// chains. What may pass between the ways out and the rest is told there, for both.
func host6Rules(name string, routed *[]string) nft.Ruleset {
	rs := nft.Ruleset{Family: nftables.TableFamilyINet, Name: name,
		Chains: []nft.Chain{nft.At(reserved.HostMasq6, hostMasq(spec.EgressPrefix6)...)}}
	if routed != nil {
		s := nft.Set{Name: setRouted, Key: nftables.TypeIFName, Fixed: true}
		for _, n := range *routed {
			s.Elems = append(s.Elems, nft.Key(nft.IfName(n)))
		}
		rs.Sets = append(rs.Sets, s)
		rs.Chains = append(rs.Chains, nft.At(reserved.HostWay6,
			r(nft.NFProto(true), ifIn(expr.MetaKeyIIFNAME, setRouted), ifIn(expr.MetaKeyOIFNAME, setRouted), nft.Because(whyNoRouter, nft.Drop))))
	}
	return rs
}

// readRouter6 reads the table, nil if it is absent; within the host's namespace. Whether
// forwarding is on is not in it.
func (d *Dataplane) readRouter6() (*overlay.Router6, error) {
	o := overlay.Router6{Table: overlay.HostTable6(d.cfg.Instance)}
	routed, present, err := d.readRouted(hostTable(o.Table), d.routed6)
	if err != nil || !present {
		return nil, err
	}
	d.routed6, d.knowsRouted[hostTable(o.Table)] = routed, true
	t, err := readTable(hostTable(o.Table))
	o.Fault = host6Rules(o.Table, routed).Fault(t)
	return &o, err
}

// putRouter6 switches IPv6 forwarding on, after the rules that bound it.
func (d *Dataplane) putRouter6(o overlay.Router6) error {
	return d.do("", func() error {
		routed, present, err := d.readRouted(hostTable(o.Table), d.routed6)
		if err != nil {
			return err
		}
		if !present {
			routed = d.routed6 // as in putForwarding
		}
		v, err := nl.Sysctl(ipForward6)
		if err != nil {
			return err
		}
		if v != "1" && routed == nil {
			names, err := foreignLinks()
			if err != nil {
				return err
			}
			routed = &names
			d.log.Info("enabling IPv6 forwarding for egress; traffic between the host's existing devices stays blocked", "devices", names)
		}
		if err := host6Rules(o.Table, routed).Write(); err != nil {
			return err
		}
		d.routed6 = routed
		if v == "1" {
			return nil
		}
		if err := keepAdverts("/proc/sys/net/ipv6/conf"); err != nil {
			return err
		}
		return nl.SetSysctl(ipForward6, "1")
	})
}

// keepAdverts lets devices that take their addresses and routes from router advertisements
// go on to. A router ignores those, and forgets the default routes that it has from them,
// unless accept_ra is 2 (kernel doc networking/ip-sysctl).
func keepAdverts(dir string) error {
	files, err := filepath.Glob(dir + "/*/accept_ra") // not by nl.Sysctl: there may be a dot in a device's name
	if err != nil {
		return err
	}
	for _, f := range files {
		ra, err := os.ReadFile(f)
		fwd, ferr := os.ReadFile(filepath.Join(filepath.Dir(f), "forwarding"))
		if err != nil || ferr != nil || strings.TrimSpace(string(ra)) != "1" || strings.TrimSpace(string(fwd)) != "0" {
			continue // or the device has gone
		}
		if err := os.WriteFile(f, []byte("2"), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("keep router advertisements: %w", err)
		}
	}
	return nil
}

// delRouter6 removes the table. Forwarding is switched off as in delForwarding.
func (d *Dataplane) delRouter6(o overlay.Router6) error {
	return d.do("", func() error {
		routed, _, err := d.readRouted(hostTable(o.Table), d.routed6)
		if err != nil {
			return err
		}
		if routed != nil {
			now, err := foreignLinks()
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(now, func(n string) bool { return !slices.Contains(*routed, n) }) {
				if err := nl.SetSysctl(ipForward6, "0"); err != nil {
					return err
				}
			}
		}
		d.routed6 = nil
		return delTable(hostTable(o.Table))
	})
}

// hostSetting reads a sysctl of the host's namespace, by a file that stays open.
func (d *Dataplane) hostSetting(p *place, name string) (string, error) {
	v, ok := p.sysctl(name)
	if ok {
		return v, nil
	}
	err := d.do("", func() (err error) {
		if f, err := nl.OpenSysctl(name); err == nil {
			p.files[name] = f
		}
		v, err = nl.Sysctl(name)
		return err
	})
	return v, err
}

// observeRouter6 reports the table and the setting.
func (d *Dataplane) observeRouter6(have *overlay.State, p *place) error {
	if p.router6 == nil {
		return nil
	}
	o := *p.router6
	v, err := d.hostSetting(p, ipForward6)
	if err != nil {
		return err
	}
	if v != "1" {
		o.Fault = ipForward6 + " is " + v
	}
	have.Add(o)
	return nil
}
