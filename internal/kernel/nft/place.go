package nft

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/nftables"

	"github.com/shoalnet/shoal/internal/kernel/fwrule"
)

// before returns the place before a chain's rule; with the handle 0, the chain's end.
func (t *Table) before(c *KernelChain, handle uint64) fwrule.Place {
	at := slices.IndexFunc(c.Rules, func(r KernelRule) bool { return r.Handle == handle })
	return fwrule.Place{Tool: t.Tool(), Table: t.String(), Chain: c.Name, Handle: handle, Position: at + 1}
}

// Ours reports whether the table is one of Shoal's.
func (t *Table) Ours() bool { return strings.HasPrefix(t.Name, "shoal") }

// Tool returns the iptables command that manages the table; "" if there is none.
func (t *Table) Tool() string {
	name := map[nftables.TableFamily]string{nftables.TableFamilyIPv4: "iptables", nftables.TableFamilyIPv6: "ip6tables"}[t.Family]
	if name == "" || !slices.Contains([]string{"filter", "mangle", "nat", "raw", "security"}, t.Name) {
		return ""
	}
	if t.Legacy {
		return name + "-legacy"
	}
	for _, c := range t.Chains {
		if c.Hook >= 0 && c.Name != strings.ToUpper(c.At()) {
			return ""
		}
	}
	// On some machines the plain name is the variant that doesn't use nftables.
	if path, err := exec.LookPath(name); err == nil {
		if path, err = filepath.EvalSymlinks(path); err == nil && strings.Contains(filepath.Base(path), "legacy") {
			return name + "-nft"
		}
	}
	return name
}
