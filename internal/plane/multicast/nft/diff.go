package nft

import (
	"cmp"
	"slices"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// change is a transaction, and the first difference that it removes.
type change struct {
	*nft.Tx
	why string
}

func (c *change) because(why string) { c.why = cmp.Or(c.why, why) }

// diff returns the change that makes the kernel's table as wanted. have is nil without a table.
func diff(want table, have *nft.Table, elems map[string][]nft.Elem) *change {
	c := &change{Tx: nft.Begin(family, reserved.TableMulticast)}
	if have == nil || have.Dormant || reshaped(want, have) {
		c.because("the table is missing or damaged")
		c.AddTable()
		c.DelTable()
		c.AddTable()
		have, elems = &nft.Table{}, nil
	}
	for _, s := range want.sets {
		if have.Sets[s.Name] == nil {
			c.because("set " + s.Name + " is missing")
			c.AddSet(s)
		}
	}
	var refill []nft.Chain
	for _, w := range want.chains {
		h := have.Chains[w.Name]
		if h != nil && slices.EqualFunc(w.Rules, h.Rules, sameRule) && (w.Hook == nil || h.Policy == nft.VerdictAccept) {
			continue
		}
		c.because("chain " + w.Name + " differs")
		if h == nil || h.Policy != nft.VerdictAccept && w.Hook != nil {
			c.AddChain(w)
		}
		c.FlushChain(w.Name)
		refill = append(refill, w)
	}
	for _, w := range refill {
		for _, r := range w.Rules {
			c.AddRule(w.Name, r)
		}
	}
	for _, s := range want.sets {
		c.setElems(s, elems[s.Name])
	}
	c.removeOthers(want, have)
	return c
}

func sameRule(want nft.Rule, have nft.KernelRule) bool { return want.Comment == have.Comment }

// reshaped reports whether the table has a chain or set that can't become the wanted one of its name.
func reshaped(want table, have *nft.Table) bool {
	return slices.ContainsFunc(want.chains, func(w nft.Chain) bool {
		h := have.Chains[w.Name]
		if h == nil || w.Hook == nil {
			return h != nil && h.Hook >= 0
		}
		devices := slices.Compact(slices.Clone(h.Devices)) // the kernel names a single device twice
		return h.Hook != int(*w.Hook) || h.Prio != w.Prio || !slices.Equal(devices, []string{w.Device})
	}) || slices.ContainsFunc(want.sets, func(w nft.Set) bool {
		h := have.Sets[w.Name]
		return h != nil && (h.KeyLen != w.Key.Bytes || (h.Flags&unix.NFT_SET_MAP != 0) != (w.Data != nil))
	})
}

func (c *change) setElems(want nft.Set, have []nft.Elem) {
	type elem struct{ key, chain string }
	of := func(e nftables.SetElement) elem {
		if e.VerdictData == nil {
			return elem{key: string(e.Key)}
		}
		return elem{string(e.Key), e.VerdictData.Chain}
	}
	lacking := map[elem]bool{}
	for _, e := range want.Elems {
		lacking[of(e)] = true
	}
	var remove []nftables.SetElement
	for _, h := range have {
		if e := (elem{string(h.Key), h.Chain}); lacking[e] {
			delete(lacking, e)
		} else {
			remove = append(remove, nft.Key(h.Key))
		}
	}
	if len(remove)+len(lacking) > 0 {
		c.because("the elements of " + want.Name + " differ")
		c.DelElems(want.Name, remove...)
		c.AddElems(want.Name, slices.DeleteFunc(slices.Clone(want.Elems), func(e nftables.SetElement) bool {
			return !lacking[of(e)]
		})...)
	}
}

// removeOthers deletes the chains and sets that aren't wanted. All their rules go first, which refer to both.
func (c *change) removeOthers(want table, have *nft.Table) {
	chains, sets := map[string]bool{}, map[string]bool{}
	for _, w := range want.chains {
		chains[w.Name] = true
	}
	for _, w := range want.sets {
		sets[w.Name] = true
	}
	var others []string
	for name := range have.Chains {
		if !chains[name] {
			c.because("chain " + name + " is left over")
			c.FlushChain(name)
			others = append(others, name)
		}
	}
	for name, s := range have.Sets {
		if !sets[name] && s.Flags&unix.NFT_SET_ANONYMOUS == 0 {
			c.because("set " + name + " is left over")
			c.DelSet(name)
		}
	}
	for _, name := range others {
		c.DelChain(name)
	}
}
