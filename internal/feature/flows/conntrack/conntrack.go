// Package conntrack reads the flows that a node's kernel tracks.
package conntrack

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/flows"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	policynft "github.com/shoalnet/shoal/internal/plane/policy/nft"
)

// Reader is a flows.Reader.
type Reader struct{}

var _ flows.Reader = Reader{}

// key is what connections are added up by.
type key struct {
	src, server netip.Addr
	port        uint16
	protocol    uint8
}

// count is of connections, and of packets that were refused.
type count struct{ connections, refused uint64 }

// Flows implements flows.Reader.
func (Reader) Flows(netns string) ([]*shoalv1.Flow, error) {
	by := map[key]count{}
	err := nl.Do(netns, func() error {
		for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
			fs, err := nft.Conns(family)
			if err != nil {
				return err
			}
			for _, f := range fs {
				k := key{f.Orig.Src.Addr(), f.Reply.Src.Addr(), f.Reply.Src.Port(), f.Proto}
				c := by[k]
				c.connections++
				by[k] = c
			}
		}
		refused, err := policynft.Refused()
		for _, r := range refused {
			k := key{r.Src, r.Dst, r.Port, r.Protocol}
			c := by[k]
			c.refused += r.Packets
			by[k] = c
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	out := make([]*shoalv1.Flow, 0, len(by))
	for k, c := range by {
		out = append(out, &shoalv1.Flow{Src: k.src.String(), Server: k.server.String(), Port: uint32(k.port), Protocol: protocolName(k.protocol), Connections: c.connections, Refused: c.refused})
	}
	return out, nil
}

func protocolName(p uint8) string {
	switch p {
	case unix.IPPROTO_TCP:
		return "tcp"
	case unix.IPPROTO_UDP:
		return "udp"
	case unix.IPPROTO_SCTP:
		return "sctp"
	case unix.IPPROTO_ICMP, unix.IPPROTO_ICMPV6:
		return "icmp"
	}
	return fmt.Sprint(p)
}
