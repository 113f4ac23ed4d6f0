package nft

import (
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/ingress"
)

// The routes to VIPs are in a table of their own, which only the packets of published ports use. These have a bit in
// their mark while the kernel routes them. Other programs' firewalls and routing rules compare whole marks, so the bit is
// set after their chains in prerouting, and cleared before those in forward.

var (
	loadMark = &expr.Meta{Key: expr.MetaKeyMARK, Register: 1}
	steer    = changeMark(reserved.MarkToVIP)
	unsteer  = changeMark(0)
	steered  = r(nft.Of(loadMark), nft.Masked(reserved.MarkToVIP, reserved.MarkToVIP))
	ctDNAT   = nft.CTBits(expr.CtKeySTATUS, nft.IPSDstNAT, expr.CmpOpNeq)
)

func changeMark(bit uint32) nft.Rule {
	return nft.Of(loadMark, &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: u32(^reserved.MarkToVIP), Xor: u32(bit)}, setMark)
}

// fromVIP matches the answers of VIPs. They get the bit too, because reverse path filters look up the route to their source.
func (f fam) fromVIP() nft.Rule {
	return r(nft.IIF(ingress.DevPrefix+"*"), nft.Of(nft.LoadSrc(bool(f), 1)), nft.In(setPrivate))
}

// steerAnswers leaves out a client that has the address of a VIP, because its answers would take that VIP's route.
func (f fam) steerAnswers() nft.Rule {
	return r(f.fromVIP(), nft.Of(nft.LoadDst(bool(f), 1)), nft.NotIn(setPrivate), steer)
}

// steerOwn marks the node's own packets. The kernel routes these as it translates them, so they need the bit before that.
func (f fam) steerOwn() nft.Rule {
	answerer := nft.CTReply{Key: unix.NFT_CT_SRC_IP, Reg: 1}
	if f {
		answerer.Key = unix.NFT_CT_SRC_IP6
	}
	return r(ctDNAT, ctOriginal, nft.Of(answerer), nft.In(setPrivate), steer)
}

// steeringChains set and clear the bit of other machines' packets.
func (f fam) steeringChains() []nft.Chain {
	toVIP := r(ctDNAT, ctOriginal, f.daddrIn(setPrivate))
	return []nft.Chain{
		nft.At(reserved.Steer, r(toVIP, steer)),
		nft.At(reserved.Steered, r(steered, toVIP, unsteer), r(steered, f.fromVIP(), unsteer)),
		nft.At(reserved.Astray, r(toVIP, nft.OIFNot(ingress.DevPrefix+"*"), nft.Drop)),
	}
}

// steeringRules returns the rules of the table of VIPs: those that the host has, and those that it should have.
//
// The rule for the bit stays just before all rules of other programs. A VPN adds its rules in front of the first one
// that it finds, and they would take the packets. The last rule serves a host without a default route: its kernel looks
// up a VIP without the mark before it sends an ICMP error there.
func (f fam) steeringRules() (have, want []netlink.Rule, _ error) {
	all, err := nl.Dump(func() ([]netlink.Rule, error) { return netlink.RuleList(f.af()) })
	if f.missing(err) {
		return nil, nil, nil
	} else if err != nil {
		return nil, nil, fmt.Errorf("list rules: %w", err)
	}
	last := *netlink.NewRule()
	last.Family, last.Priority, last.Table, last.Protocol = f.af(), reserved.RuleVIPsLast, ingress.TableVIPs, ingress.RouteProtocol
	first := last
	first.Priority, first.Mark, first.Mask = reserved.RuleVIPs, reserved.MarkToVIP, new(reserved.MarkToVIP)
	for _, rule := range all {
		if rule.Table == ingress.TableVIPs && rule.Protocol == ingress.RouteProtocol {
			rule.Family = f.af()
			have = append(have, rule)
		} else if rule.Priority > 0 {
			first.Priority = min(first.Priority, rule.Priority-1)
		}
	}
	return have, []netlink.Rule{first, last}, nil
}

func sameRule(a, b netlink.Rule) bool { return max(a.Priority, 0) == b.Priority && a.Mark == b.Mark }

// observeSteering reads the rules. Agents in one namespace share them, so they aren't this one's to delete while
// another has routes.
func observeSteering(want ingress.State, othersRoutes bool, have *ingress.State) error {
	for _, f := range families {
		is, should, err := f.steeringRules()
		if err != nil {
			return err
		}
		o := ingress.Steering{V6: bool(f)}
		if len(is) == 0 || othersRoutes && want.Get(o.Key()) == nil {
			continue
		}
		if !slices.EqualFunc(is, should, sameRule) {
			o.Fault = "one is missing, or comes after another program's"
		}
		have.Add(o)
	}
	return nil
}

func (f fam) putSteering() error {
	have, want, err := f.steeringRules()
	if err != nil {
		return err
	}
	for _, rule := range want {
		if err := netlink.RuleAdd(&rule); err != nil && !nl.Exists(err) {
			return fmt.Errorf("add routing rule %d of published ports: %w", rule.Priority, err)
		}
	}
	return delRules(slices.DeleteFunc(have, func(is netlink.Rule) bool { return sameRule(is, want[0]) || sameRule(is, want[1]) }))
}

func (f fam) delSteering() error {
	have, _, err := f.steeringRules()
	return errors.Join(err, delRules(have))
}

func delRules(rules []netlink.Rule) error {
	for _, rule := range rules {
		if err := netlink.RuleDel(&rule); err != nil && !nl.Absent(err) {
			return fmt.Errorf("delete routing rule %d of published ports: %w", rule.Priority, err)
		}
	}
	return nil
}

// linkSettings returns the settings that an egress link lacks for published ports. A strict reverse path filter would
// drop the answers whose mark another program has replaced.
func linkSettings(dev string) map[string]string {
	conf, lacks := "net.ipv4.conf."+dev, map[string]string{}
	for _, key := range []string{localnetKey(dev), conf + ".src_valid_mark"} {
		if v, _ := nl.Sysctl(key); v != "1" {
			lacks[key] = "1"
		}
	}
	all, _ := nl.Sysctl("net.ipv4.conf.all.rp_filter")
	own, _ := nl.Sysctl(conf + ".rp_filter")
	if max(all, own) == "1" {
		lacks[conf+".rp_filter"] = "2"
	}
	return lacks
}
