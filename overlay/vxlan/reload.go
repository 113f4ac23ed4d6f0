package vxlan

import (
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// reloadRules is the table that carries open connections through 'nft flush ruleset'.
//
// Conntrack keeps their translations. But the kernel applies these only while some chain has the type nat, and some
// rule uses conntrack. Otherwise the host takes a client's next packet for its own, and answers with a reset.
//
// A task's new connection gets to these rules only while the other tables are missing. It would stay untranslated for
// good, so its first packet is dropped, and the task sends it again.
func reloadRules(instance string) nft.Ruleset {
	isNew := nft.CTBits(expr.CtKeySTATE, expr.CtStateBitNEW, expr.CmpOpNeq)
	var rules []nft.Rule
	for _, p := range append([]netip.Prefix{spec.EgressPrefix6, reserved.EgressLinks, reserved.EgressLinks6}, spec.EgressPrefixes...) {
		rules = append(rules, r(nft.IIF(overlay.HostPrefix+"*"), nft.OIFNot(overlay.HostPrefix+"*"), saddr(p), isNew, nft.Drop))
	}
	return nft.Ruleset{Family: nftables.TableFamilyINet, Name: reserved.HostTable(instance, reserved.TableReload),
		Chains: []nft.Chain{nft.At(reserved.KeepNAT, rules...)}}
}

// keepNAT creates that table in the calling thread's namespace, unless it exists. A node works without the table, as it
// must before Linux 5.12.
func (d *Dataplane) keepNAT() {
	if !d.cfg.KeepNAT || d.nat != nil {
		return
	}
	var err error
	d.nat, err = reloadRules(d.cfg.Instance).Own()
	if err != nil {
		d.nat = &nft.Owned{} // there is no further attempt
		d.log.Info("'nft flush ruleset' will reset open connections on this node; to keep them, Shoal needs Linux 5.12", "error", err)
	}
}

// keptSecrecy is the table that refuses plain packets of encrypted networks after 'nft flush ruleset'. Routes keep those of
// this node in WireGuard.
func keptSecrecy(instance string, o overlay.Secrecy) nft.Ruleset {
	return nft.Ruleset{Family: nftables.TableFamilyINet, Name: reserved.HostTable(instance, reserved.TableReloadSecrecy),
		Sets: secrecySets(o), Chains: []nft.Chain{nft.At(reserved.KeepSecrecy, onlyEncrypted(o, nft.IIFNot, nft.Drop)...)}}
}

// keepSecrecy writes that table in the calling thread's namespace. A node works without it, as it must before Linux 5.12.
func (d *Dataplane) keepSecrecy(o overlay.Secrecy) {
	rules := keptSecrecy(d.cfg.Instance, o)
	if !d.cfg.KeepNAT || d.secrecy != nil && d.secrecy.Rewrite(rules) == nil {
		return
	}
	var err error
	d.secrecy, err = rules.Own()
	if err != nil {
		d.secrecy = &nft.Owned{} // the next write of the ordinary table tries again
		d.log.Info("'nft flush ruleset' will let plain packets into encrypted networks for a moment; to prevent that, Shoal needs Linux 5.12", "error", err)
	}
}

// release removes one of these tables.
func release(table **nft.Owned) {
	if *table != nil {
		_ = (*table).Close() // the socket is gone in any case
		*table = nil
	}
}
