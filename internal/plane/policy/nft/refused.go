package nft

import (
	"encoding/binary"
	"errors"
	"net/netip"

	"github.com/google/nftables"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// Refusal is what was refused of one client to one port of one server in the last hour.
type Refusal struct {
	Src, Dst netip.Addr
	Protocol uint8
	Port     uint16
	Packets  uint64
}

// Refused lists what the rules in this namespace refused; nothing if there are none.
func Refused() ([]Refusal, error) {
	var out []Refusal
	for _, v6 := range families {
		es, err := nft.Elems(nftables.TableFamilyINet, reserved.TablePolicy, name(setRefused, v6))
		if errors.Is(err, nft.ErrNoSet) {
			continue
		}
		if err != nil {
			return nil, err
		}
		n := 4 * int(addrRegs(v6))
		for _, e := range es {
			if len(e.Key) < 2*n+6 { // each part fills whole registers of four bytes
				continue
			}
			src, _ := netip.AddrFromSlice(e.Key[:n])
			dst, _ := netip.AddrFromSlice(e.Key[n : 2*n])
			out = append(out, Refusal{Src: src, Dst: dst, Protocol: e.Key[2*n], Port: binary.BigEndian.Uint16(e.Key[2*n+4:]), Packets: e.Packets})
		}
	}
	return out, nil
}
