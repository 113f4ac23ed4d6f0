package dns

import (
	"slices"
	"strings"
)

// The names in a stack have underscores, which a host name must not have (RFC 1123, section 2.1). Java finds no host in a URI
// with one. So where the user has chosen a host name, a reverse lookup gives the name with hyphens, and that spelling resolves
// too. Other tasks keep the underscores, because access rules and scripts match them.

func hyphenate(name string) string { return strings.ReplaceAll(name, "_", "-") }

// hasChosenHostname reports whether a task's host name is made of neither its ID nor its name.
func (e *endpoint) hasChosenHostname() bool {
	const longest = 63 // of a longer name, the host name has the end
	usual := strings.ReplaceAll(hyphenate(e.name), ".", "-")
	usual = strings.TrimLeft(usual[max(0, len(usual)-longest):], "-")
	return e.hostname != "" && e.hostname != e.task && e.hostname != usual
}

// hyphenKey returns the key under which a name is claimed with hyphens. Queries are in lower case, so none matches the key.
func hyphenKey(name string) string { return "H" + hyphenate(name) }

// hyphenated is find for NAME.NETWORK with hyphens in place of all underscores.
func (z *Zone) hyphenated(a *Asker, name string, buf []target) (_ []target, exists bool) {
	for _, id := range a.Networks {
		n := z.networks[id]
		if n == nil {
			continue
		}
		base, ok := strings.CutSuffix(name, "."+hyphenate(n.name))
		if !ok {
			continue
		}
		for _, key := range [...]string{base, hyphenKey(base)} {
			if t, ok := z.on(buf, z.sideOf(a, base), id, key, ""); ok {
				return t, true
			}
		}
	}
	return nil, false
}

// reverseName returns the name of the target that has claimed an address. It keeps the underscores if the spelling with
// hyphens means another target.
func (z *Zone) reverseName(a *Asker, t target, c claim) string {
	name := z.fqdn(t)
	plain, task := hyphenate(name), c.ep
	if task == nil && len(c.unit.eps) > 0 {
		task = c.unit.eps[0]
	}
	if plain == name || task == nil || !task.hasChosenHostname() {
		return name
	}
	found, _ := z.find(a, strings.TrimSuffix(plain, "."), nil)
	meant, _ := z.find(a, strings.TrimSuffix(name, "."), nil)
	if len(found) == 0 || !slices.EqualFunc(found, meant, func(x, y target) bool { return x.name == y.name && x.network == y.network }) {
		return name
	}
	return plain
}
