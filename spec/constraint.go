package spec

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
)

// Constraint is one parsed placement constraint.
type Constraint struct {
	Key   string // one of constraintKeys, node.labels.KEY or engine.labels.KEY
	Equal bool   // == or !=
	Value string
}

// constraintKeys are Docker's, besides those of labels.
var constraintKeys = []string{"node.id", "node.name", "node.ip", "node.role", "node.platform.os", "node.platform.arch"}

// ParseConstraint parses "key==value" or "key!=value". Keys ignore case, but for the names
// of labels.
func ParseConstraint(s string) (Constraint, error) {
	for _, op := range []string{"==", "!="} {
		if k, v, ok := strings.Cut(s, op); ok {
			c := Constraint{constraintKey(strings.TrimSpace(k)), op == "==", strings.TrimSpace(v)}
			switch {
			case !slices.Contains(constraintKeys, c.Key) && !isLabel(c.Key):
				return c, fmt.Errorf("constraint %q: key %q is unknown: use node.id, node.name, node.ip, node.role, node.platform.os, node.platform.arch, node.labels.KEY or engine.labels.KEY", s, c.Key)
			case c.Value == "":
				return c, fmt.Errorf("constraint %q: the value is empty", s)
			case c.Key == "node.ip":
				if _, err := parseIPs(c.Value); err != nil {
					return c, fmt.Errorf("constraint %q: %q is not an address: use one like 192.0.2.7, or a subnet like 192.0.2.0/24", s, c.Value)
				}
			}
			return c, nil
		}
	}
	return Constraint{}, fmt.Errorf("constraint %q: want key==value or key!=value, like node.name==node2", s)
}

// constraintKey returns a key as it is written here.
func constraintKey(k string) string {
	for _, prefix := range []string{nodeLabels, engineLabels} {
		if len(k) > len(prefix) && strings.EqualFold(k[:len(prefix)], prefix) {
			return prefix + k[len(prefix):]
		}
	}
	if k = strings.ToLower(k); k == "node.hostname" {
		return "node.name"
	}
	return k
}

// parseIPs reads an address or a subnet.
func parseIPs(s string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		a = a.Unmap().WithZone("")
		return netip.PrefixFrom(a, a.BitLen()), nil
	}
	return netip.ParsePrefix(s)
}

// constraintLevel is the feature level whose managers take a constraint: older ones refuse
// node.ip, and keys in other letters.
func constraintLevel(s string) int {
	k := s
	if i := strings.IndexAny(s, "=!"); i >= 0 {
		k = strings.TrimSpace(s[:i])
	}
	if k == "node.ip" || k != constraintKey(k) && k != "node.hostname" {
		return levels.V0_2
	}
	return 0
}

// Match tells whether n satisfies the constraint. As in Docker, values ignore case.
func (c Constraint) Match(n Node) bool {
	if c.Key == "node.platform.arch" {
		c.Value = strings.ToLower(c.Value)
	}
	return c.match(n, strings.EqualFold)
}

// MatchCase is Match of clusters below feature level 5, where case counts.
func (c Constraint) MatchCase(n Node) bool {
	return c.match(n, func(a, b string) bool { return a == b })
}

func (c Constraint) match(n Node, equal func(a, b string) bool) bool {
	var v string
	switch c.Key {
	case "node.id":
		v = n.ID
	case "node.name":
		v = n.Name
	case "node.ip":
		ips, err := parseIPs(c.Value)
		return err == nil && (ips.Contains(n.Addr.Unmap()) || n.Mesh.HasAddrIn(ips)) == c.Equal
	case "node.role":
		v = n.Role
	case "node.platform.os":
		v, _, _ = strings.Cut(n.Platform, "/")
	case "node.platform.arch":
		_, v, _ = strings.Cut(n.Platform, "/")
		return equal(archName(v), archName(c.Value)) == c.Equal
	default:
		v = n.Label(c.Key)
	}
	return equal(v, c.Value) == c.Equal
}

// Meets reports whether a node meets all of some valid constraints.
func Meets(n *Node, constraints []string) bool {
	return !slices.ContainsFunc(constraints, func(text string) bool {
		c, err := ParseConstraint(text)
		return err != nil || !c.Match(*n)
	})
}
