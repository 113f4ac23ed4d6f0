package kern

import (
	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
)

// Read reads our table of one family; nil if it is absent or has no chains.
func Read(f Family) (*nft.Table, error) {
	t, err := nft.Read(f.NF, Table)
	if t != nil && len(t.Chains) == 0 {
		t = nil
	}
	return t, err
}

// Begin starts a transaction on our table of one family.
func Begin(f Family) *nft.Tx { return nft.Begin(f.NF, Table) }

// Elems reads the elements of a set of our table.
func Elems(f Family, set string) ([]nft.Elem, error) { return nft.Elems(f.NF, Table, set) }

// Del adds the deletion of an element to t if it is there.
func Del(t *nft.Tx, f Family, set string, key []byte) error {
	ok, err := nft.Has(f.NF, Table, set, key)
	if ok {
		t.DelElems(set, nft.Key(key))
	}
	return err
}

// Protocols matches the transport protocols that are balanced. Everything else, ping above all, is answered by the
// namespace itself.
var Protocols = nft.Of(&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, &nft.Own{Source: 1, Key: nftables.TypeInetProto,
	Elems: nft.Keys([]byte{unix.IPPROTO_TCP}, []byte{unix.IPPROTO_UDP}, []byte{unix.IPPROTO_SCTP})})
