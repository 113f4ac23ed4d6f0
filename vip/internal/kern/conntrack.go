package kern

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// Flow is one tracked connection.
type Flow = nft.Conn

// Flows reads the tracked connections whose original destination and reply
// source match. The kernel walks every bucket of a table that all namespaces
// share, some 10 ms even for an empty answer, so a namespace without any is
// told by its counter.
func Flows(f Family, match func(origDst, replySrc netip.Addr) bool) ([]Flow, error) {
	if n, err := nl.Sysctl("net.netfilter.nf_conntrack_count"); err == nil && n == "0" {
		return nil, nil
	}
	return flows(f, match)
}

// ProbeFlows tells whether tracked connections can be read at all.
func ProbeFlows(f Family) error {
	_, err := flows(f, func(netip.Addr, netip.Addr) bool { return false })
	return err
}

func flows(f Family, match func(origDst, replySrc netip.Addr) bool) ([]Flow, error) {
	all, err := nft.Conns(f.AF)
	return slices.DeleteFunc(all, func(c Flow) bool { return !match(c.Orig.Dst.Addr(), c.Reply.Src.Addr()) }), err
}
