package nft

import (
	"bytes"
	"regexp"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/fwrule"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

// firewall is a table of another program, from nftables or from the legacy iptables.
type firewall struct {
	name   string // for people
	chains map[string]*foreignChain
}

type foreignChain struct {
	end   fwrule.Place
	drops bool // by its policy
	rules []foreignRule
}

type foreignRule struct {
	before  fwrule.Place
	text    string
	vxlan   bool   // it names the default UDP port of the overlay
	mesh    bool   // it names the mesh's device or addresses
	verdict string // accept, drop (also for reject), return, jump or goto; "": none
	to      string // chain of a jump or goto
	always  bool   // it matches every packet
	// It matches by these: an interface of Shoal's egress links, any outgoing interface, an address.
	ours, out, from, dest bool
}

// live returns the rules that packets can get to.
func (c *foreignChain) live() []foreignRule {
	if c == nil {
		return nil
	}
	if i := slices.IndexFunc(c.rules, func(r foreignRule) bool { return r.always && r.verdict != "" && r.verdict != "jump" }); i >= 0 {
		return c.rules[:i+1]
	}
	return c.rules
}

// refusal returns the place just before the end of a chain that drops whatever no rule accepts.
// It returns false for other chains.
func (c *foreignChain) refusal() (fwrule.Place, bool) {
	if rules := c.live(); len(rules) > 0 {
		switch last := rules[len(rules)-1]; {
		case last.always && last.verdict == "accept":
			return fwrule.Place{}, false
		case last.always && last.verdict == "drop":
			return last.before, true
		case last.always && last.verdict == "return":
			return last.before, c.drops
		}
	}
	return c.end, c.drops
}

// has reports whether a rule that packets can get to matches.
func (f *firewall) has(match func(foreignRule) bool) bool {
	for _, c := range f.chains {
		if slices.ContainsFunc(c.live(), match) {
			return true
		}
	}
	return false
}

// reached returns the rules of a chain and of those that it leads to, in the order in which a packet meets them.
func (f *firewall) reached(chain string) (out []foreignRule) {
	seen := map[string]bool{}
	var visit func(string)
	visit = func(name string) {
		if seen[name] {
			return
		}
		seen[name] = true
		for _, r := range f.chains[name].live() {
			if out = append(out, r); r.to != "" {
				visit(r.to)
			}
		}
	}
	visit(chain)
	return out
}

var (
	// The default UDP port of the overlay, as nftables compares it, and as iptables' matches like multiport have it.
	vxlanPort        = []byte{4789 >> 8, 4789 & 0xff}
	vxlanPortOfMatch = native.AppendUint16(nil, 4789)
	// nftVerdict divides a rule into its matches and its verdict.
	nftVerdict = regexp.MustCompile(`^(.*?) ?\b(?:(accept|drop|return|reject)(?: with .*)?|(jump|goto) (\S+))$`)
	// nftIdle are the expressions that select no packets.
	nftIdle = regexp.MustCompile(`counter|log|<comment>| `)
)

func nftFirewall(t *nft.Table) *firewall {
	f := &firewall{name: "nftables table " + t.String(), chains: map[string]*foreignChain{}}
	elems := func(set string) []nft.Elem {
		es, _ := nft.Elems(t.Family, t.Name, set) // without them, the rule names nothing
		return es
	}
	tool := t.Tool()
	if t.Legacy {
		f.name = strings.TrimSuffix(tool, "-legacy") + " (legacy)"
	}
	for name, ch := range t.Chains {
		c := &foreignChain{end: fwrule.Place{Tool: tool, Table: t.String(), Chain: name}, drops: ch.Hook >= 0 && ch.Policy == nft.VerdictDrop}
		for i, kr := range ch.Rules {
			text := nft.Text(t.Family, kr.Exprs, elems)
			has := func(s string) bool { return strings.Contains(text, s) }
			r := foreignRule{before: c.end, text: text, ours: has(`"` + ingress.DevPrefix), out: has("oif"), from: has("saddr") || has("<set>"), dest: has("daddr")}
			r.vxlan = has(" 4789") || bytes.Contains(kr.Exprs, vxlanPort) || bytes.Contains(kr.Exprs, vxlanPortOfMatch)
			r.mesh = has(`"`+reserved.DevMesh) || has(spec.MeshPrefix.String())
			r.before.Handle, r.before.Position = kr.Handle, i+1
			if m := nftVerdict.FindStringSubmatch(text); m != nil {
				r.verdict, r.to, r.always = strings.Replace(m[2], "reject", "drop", 1)+m[3], m[4], nftIdle.ReplaceAllString(m[1], "") == ""
			}
			c.rules = append(c.rules, r)
		}
		f.chains[name] = c
	}
	return f
}
