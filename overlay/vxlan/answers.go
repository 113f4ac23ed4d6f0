package vxlan

import (
	"errors"
	"net/netip"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/overlay"
)

// A UDP socket without an address answers from that of the route to the client, which in a task on a LAN is the LAN's. So the
// task remembers who has asked by an overlay, and corrects the source of the answers. overlay.WayBack then routes them.

var answersTable = nft.TableName{Family: nftables.TableFamilyINet, Name: overlay.TaskTable}

const (
	askedFor  = 3 * time.Minute // as long as conntrack keeps a flow at most
	askedMost = 1 << 16
)

func answersRules(o overlay.Redirect) nft.Ruleset {
	rs := nft.Ruleset{Family: answersTable.Family, Name: answersTable.Name}
	var in, out []nft.Rule
	for _, own := range overlay.ParsePrefixes(o.Asked) {
		a, v6 := own.Addr(), own.Addr().Is6()
		set := "asked-" + strings.ReplaceAll(a.String(), ":", "-")
		rs.Sets = append(rs.Sets, nft.Set{Name: set, Learns: true, Timeout: askedFor, Size: askedMost,
			Key: nftables.MustConcatSetType(nft.AddrType(v6), nftables.TypeInetService, nftables.TypeInetService)})
		const key = unix.NFT_REG32_00
		flow := func(client expr.Any, theirPort, ownPort uint32) nft.Rule {
			ports := key + nft.AddrType(v6).Bytes/4
			return nft.Of(client, nft.LoadTransport(ports, theirPort, 2), nft.LoadTransport(ports+1, ownPort, 2))
		}
		change := func(op uint32) nft.Rule { return nft.Of(&expr.Dynset{SrcRegKey: key, SetName: set, Operation: op}) }
		udp, single := r(nft.NFProto(v6), nft.L4Proto(unix.IPPROTO_UDP)), netip.PrefixFrom(a, a.BitLen())
		question := flow(nft.LoadSrc(v6, key), atSourcePort, atDestPort)
		in = append(in,
			r(udp, nft.DAddr(expr.CmpOpEq, single), nft.SAddr(expr.CmpOpNeq, own.Masked()), question, change(unix.NFT_DYNSET_OP_UPDATE)),
			r(udp, nft.DAddr(expr.CmpOpNeq, single), question, change(nft.DynsetDelete)))
		out = append(out, r(udp, flow(nft.LoadDst(v6, key), atDestPort, atSourcePort), nft.Of(&expr.Lookup{SourceRegister: key, SetName: set}),
			change(unix.NFT_DYNSET_OP_UPDATE), setSource(a), nft.Accept))
	}
	rs.Chains = []nft.Chain{nft.At(reserved.Asked, in...), nft.At(reserved.Answered, out...)}
	return rs
}

func setSource(a netip.Addr) nft.Rule {
	return nft.Of(&expr.Immediate{Register: 1, Data: a.AsSlice()}, storeSource(a.Is6()))
}

// storeSource makes the address in register 1 the packet's source, and corrects the checksums.
func storeSource(v6 bool) expr.Any {
	const source4, checksum4, source6 = 12, 10, 8 // offsets in the IP headers
	if v6 {
		return nft.StoreAddr6{Reg: 1, Offset: source6}
	}
	return &expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader,
		Offset: source4, Len: 4, CsumType: expr.CsumTypeInet, CsumOffset: checksum4, CsumFlags: unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR}
}

// corrects reports whether a task has the table.
func corrects(o overlay.Redirect) bool { return o.Asked != "" && nft.Rewrites() }

// answersFault says what is wrong with the table, within the task's namespace.
func answersFault(o overlay.Redirect) (string, error) {
	t, err := readTable(answersTable)
	switch {
	case err != nil || t == nil && !corrects(o):
		return "", err
	case !corrects(o):
		return "it still corrects answers", nil
	}
	return answersRules(o).Fault(t), nil
}

// putRedirect writes the tables of a task, within its namespace.
func putRedirect(o overlay.Redirect) error {
	err := redirectRules(o).Write()
	if corrects(o) {
		return errors.Join(err, answersRules(o).Write())
	}
	if has, _ := nft.HasTable(answersTable.Family, answersTable.Name); has { // else the next look finds it
		return errors.Join(err, delTable(answersTable))
	}
	return err
}
