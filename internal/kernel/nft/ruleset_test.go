package nft

import (
	"net/netip"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// TestDigest: any other rule is another digest, so that it reaches nodes that run.
func TestDigest(t *testing.T) {
	p := netip.MustParsePrefix("10.0.0.0/8")
	own := func(last byte) Rule {
		return Of(&Own{Source: 1, Key: nftables.TypeInetProto, Elems: Keys([]byte{6}, []byte{last})})
	}
	of := func(h reserved.Hook, rules ...Rule) string {
		return Ruleset{Family: nftables.TableFamilyINet, Name: "x", Chains: []Chain{At(h, rules...)}}.Digest()
	}
	seen := map[string]int{}
	for i, d := range []string{
		of(reserved.Source), of(reserved.Entry), of(reserved.Source, Drop), of(reserved.Source, Accept), of(reserved.Source, Because("a", Drop)), of(reserved.Source, Because("b", Drop)),
		of(reserved.Source, SAddr(expr.CmpOpEq, p)), of(reserved.Source, SAddr(expr.CmpOpNeq, p)), of(reserved.Source, DAddr(expr.CmpOpEq, p)),
		of(reserved.Source, own(17)), of(reserved.Source, own(132)), of(reserved.Source, MasqHigh(1, false)), of(reserved.Source, MasqHigh(1, true)),
	} {
		if j, ok := seen[d]; ok {
			t.Errorf("%d and %d have the same digest", j, i)
		}
		seen[d] = i
	}
	if a, b := of(reserved.Source, own(17)), of(reserved.Source, own(17)); a != b {
		t.Error("the same rules have two digests")
	}
}
