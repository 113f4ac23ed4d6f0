package reserved

import (
	"net/netip"

	"github.com/shoalnet/shoal/spec"
)

// Names and numbers of package internal/plane/esp.
const (
	// DevESP is an xfrm device. It begins like WireGuard's devices, so all rules for these hold for it.
	DevESP = DevWireGuard + "x"
	// IDESP is the if_id of that device, and of its states and policies.
	IDESP = 0x53680e5b
	// ProtoESP marks the routes by that device.
	ProtoESP = 88
	// VNIESP is in the header of ESP's probes. No network has it.
	VNIESP = spec.EncryptedVNI | 4080
)

// ESPAddrs has the address that each node has on DevESP. It is in spec.EncryptedPrefix, after those of WireGuard.
var ESPAddrs = netip.MustParsePrefix("240.83.128.0/18")

// ESPAddr returns a node's address in ESPAddrs, by its number.
func ESPAddr(number int) netip.Addr {
	a := ESPAddrs.Addr().As4()
	a[2] |= byte(number >> 8) //nolint:gosec // a node's number has 14 bits
	a[3] = byte(number)       //nolint:gosec // the lower 8
	return netip.AddrFrom4(a)
}
