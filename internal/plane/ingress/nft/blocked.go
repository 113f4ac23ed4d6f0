package nft

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/google/nftables"

	"github.com/shoalnet/shoal/internal/kernel/fwrule"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/ingress"
)

// Blocked tells of firewalls on the host that probably drop what published
// ports, and tasks' way out, need: a packet passes only if every table lets it.
// It is a guess: what counts is a chain that ends in a refusal, and a table none
// of whose rules names our devices. It also tells of bans that come too late to
// apply to published ports, and of routing rules that divert them.
//
// It may be called at any time, from any goroutine.
func (d *Dataplane) Blocked(_ context.Context) ([]ingress.Fault, error) {
	var out []ingress.Fault
	err := d.do("", func() (err error) {
		if out, err = blocked(); err != nil {
			return err
		}
		rules, err := diverted()
		out = append(out, rules...)
		return err
	})
	return out, err
}

func blocked() ([]ingress.Fault, error) {
	tables, in, err := foreignTables()
	if err != nil {
		return nil, err
	}
	var out []ingress.Fault
	for _, t := range tables {
		f := sync.OnceValue(func() *firewall { return nftFirewall(t) }) // tables for NAT can be huge
		for _, name := range slices.Sorted(maps.Keys(t.Chains)) {
			switch ch := t.Chains[name]; {
			case ch.Type != reserved.Filter:
			case ch.At() == reserved.Forward && in.forwards(t.Family):
				out = append(out, f().forwardFaults(name)...)
			case ch.At() == reserved.Input && in.carries(t.Family):
				out = append(out, f().inputFaults(name, in)...)
			}
		}
	}
	for _, t := range nft.LegacyFilters() {
		if in.forwards(t.Family) {
			out = append(out, nftFirewall(t).forwardFaults("FORWARD")...)
		}
	}
	return out, nil
}

// use is what Shoal uses of a host's network, by its own tables.
type use struct {
	under6   bool // the nodes reach each other over IPv6
	mesh     bool // the nodes reach each other through its device
	encrypts bool // some networks are encrypted
	forward6 bool // tasks have IPv6 to the outside
}

// carries tells whether a table of the family sees packets of other nodes.
func (u use) carries(f nftables.TableFamily) bool {
	return f == nftables.TableFamilyINet || (f == nftables.TableFamilyIPv6) == u.under6
}

// forwards tells whether a table of the family sees packets of tasks.
func (u use) forwards(f nftables.TableFamily) bool {
	return f != nftables.TableFamilyIPv6 || u.forward6
}

// foreignTables reads the host's tables that are not Shoal's.
func foreignTables() ([]*nft.Table, use, error) {
	all, err := nft.ReadAll()
	var u use
	return slices.DeleteFunc(all, func(t *nft.Table) bool {
		if !t.Ours() {
			return t.Dormant
		}
		peers := t.Sets[reserved.SetPeers]
		u.under6 = u.under6 || strings.HasSuffix(t.Name, reserved.TableMembers) && peers != nil && peers.KeyLen == 16
		u.mesh = u.mesh || strings.HasSuffix(t.Name, reserved.TableMesh)
		u.encrypts = u.encrypts || strings.HasSuffix(t.Name, reserved.TableEncrypted)
		u.forward6 = u.forward6 || strings.HasSuffix(t.Name, reserved.TableEgress6)
		return true
	}), u, err
}

// inputFaults reports a chain of the input hook that has no rule for VXLAN, or for the mesh.
func (f *firewall) inputFaults(chain string, u use) []ingress.Fault {
	mesh := u.mesh
	at, refuses := f.chains[chain].refusal()
	if !refuses || f.has(func(r foreignRule) bool { return r.vxlan || mesh && r.mesh }) {
		return nil
	}
	if mesh {
		command := at.Accept(fwrule.Match{In: reserved.DevMesh})
		if f.isFirewalld() {
			command = "firewall-cmd --permanent --zone trusted --add-interface " + reserved.DevMesh + " && firewall-cmd --reload"
		} else if f.chains["ufw-user-input"] != nil {
			command = "ufw allow in on " + reserved.DevMesh
		}
		return f.fault(chain, "drops what no rule accepts, and no rule accepts device "+reserved.DevMesh+", so other nodes don't reach this one",
			"accept it with '"+command+"', and keep that in your firewall's configuration")
	}
	advice := "accept 4789/udp (--data-path-port), the control port and the gossip port there, only from the nodes' addresses"
	if u.encrypts {
		advice = "accept 4789/udp (--data-path-port) on the interfaces " + fwrule.EncryptedDevices +
			", and only from the nodes' addresses the control port, the gossip port and 7947-7948/udp (--encryption-port)"
	}
	out := f.fault(chain, "drops what no rule accepts, and no rule accepts VXLAN, so other nodes may not reach this one", advice)
	out[0].VXLAN = true
	return out
}

// fault returns a chain's one fault.
func (f *firewall) fault(chain, does, advice string) []ingress.Fault {
	return []ingress.Fault{{Message: fmt.Sprintf("%s, chain %s %s", f.name, chain, does), Advice: advice}}
}

// forwardFaults reports a chain of the forward hook that drops Shoal's packets, or accepts them too early.
func (f *firewall) forwardFaults(chain string) []ingress.Fault {
	c := f.chains[chain]
	if c == nil {
		return nil
	}
	at, refuses := c.refusal()
	if !refuses || f.has(func(r foreignRule) bool { return r.ours && r.verdict != "drop" }) {
		return f.lateBans(chain)
	}
	return f.fault(chain, "forwards only what a rule accepts, and no rule accepts Shoal's interfaces, so published ports may not work, and tasks may not reach the outside",
		"accept Shoal's packets after your own rules with "+f.forwardAdvice(at))
}

// What the host forwards for Shoal.
var (
	fromTasks = fwrule.Match{In: ingress.DevPrefix}
	toTasks   = fwrule.Match{Out: ingress.DevPrefix, Invited: true}
)

// firewalldAdvice lets tasks reach the outside, after all other policies. firewalld accepts
// translated connections by itself. Its zone "trusted" would open each port of the node to tasks.
const firewalldAdvice = "'firewall-cmd --permanent --new-zone shoal" +
	" && firewall-cmd --permanent --zone shoal --add-interface " + ingress.DevPrefix + "+" +
	" && firewall-cmd --permanent --new-policy shoal-out" +
	" && firewall-cmd --permanent --policy shoal-out --add-ingress-zone shoal" +
	" && firewall-cmd --permanent --policy shoal-out --add-egress-zone ANY" +
	" && firewall-cmd --permanent --policy shoal-out --set-priority 32767" +
	" && firewall-cmd --permanent --policy shoal-out --set-target ACCEPT" +
	" && firewall-cmd --reload'"

func (f *firewall) isFirewalld() bool {
	return strings.HasSuffix(f.name, " firewalld") || f.chains["FORWARD_ZONES"] != nil
}

// forwardAdvice returns the command that accepts Shoal's packets just before a chain refuses them,
// and how to keep its effect. Docker, fail2ban and CrowdSec put their rules at the top of a chain,
// so these stay in front, whenever they are added.
func (f *firewall) forwardAdvice(at fwrule.Place) string {
	if f.isFirewalld() {
		return firewalldAdvice
	}
	for ufw, file := range map[string]string{"ufw": "after.rules", "ufw6": "after6.rules"} {
		// ufw's own last rules are in chains behind this one. 'ufw deny' writes to the chain for input.
		if after := f.chains[ufw+"-after-forward"]; after != nil && at.Tool != "" && f.chains[ufw+"-user-input"] != nil {
			return fmt.Sprintf("'%s && %s', and add these rules to /etc/ufw/%s, after a new line \":%s-user-input - [0:0]\"",
				after.end.Jump(toTasks, ufw+"-user-input"), after.end.Accept(fromTasks, toTasks), file, ufw)
		}
	}
	return "'" + at.Accept(fromTasks, toTasks) + "', and add these rules to your firewall's configuration"
}

// lateBans reports the first rule that drops packets by their source, after one that has accepted
// every client of published ports.
func (f *firewall) lateBans(chain string) []ingress.Fault {
	if f.isFirewalld() {
		return nil // its zones have no order
	}
	var accepts *foreignRule
	for _, r := range f.reached(chain) {
		switch {
		case accepts == nil && r.ours && r.out && !r.from && r.verdict == "accept" && !onlyReplies(r.text):
			accepts = &r
		case accepts != nil && r.verdict == "drop" && r.from && (r.ours || !r.out) && !r.dest:
			does := fmt.Sprintf("accepts Shoal's packets before the rule \"%s\" of chain %s, so clients that this rule bans can use published ports", r.text, r.before.Chain)
			return f.fault(accepts.before.Chain, does, f.reorderAdvice(chain, accepts.before.Chain))
		}
	}
	return nil
}

// onlyReplies reports whether a rule is for existing connections only.
func onlyReplies(rule string) bool {
	rule = strings.ToLower(rule)
	return strings.Contains(rule, "established") && !strings.Contains(rule, "dnat") && !strings.Contains(rule, "new")
}

// reorderAdvice says how to get the rules for Shoal's interfaces in chain early behind the bans of chain base.
func (f *firewall) reorderAdvice(base, early string) string {
	var remove []string
	for _, r := range slices.Backward(f.chains[early].rules) { // later rules change their positions
		if r.ours && r.verdict == "accept" {
			remove = append(remove, r.before.Delete())
		}
	}
	advice := "remove the early rules with '" + strings.Join(remove, " && ") + "'"
	if _, refuses := f.chains[base].refusal(); refuses {
		advice += "; 'shoal doctor' then shows the command that adds them after the bans"
	}
	return advice
}
