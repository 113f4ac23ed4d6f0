package fwrule

import (
	"fmt"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// EncryptedDevices names the devices that carry the VXLAN of encrypted networks.
const EncryptedDevices = reserved.DevWireGuard + "0, " + reserved.DevWireGuard + "1 and " + reserved.DevESP

// AdviseInside says how to accept VXLAN's port on these devices. Their addresses change with the keys, so the rule has none.
func (p Place) AdviseInside(port int, outgoing bool) string {
	m := Match{In: reserved.DevWireGuard, Protocol: "udp", Port: port}
	if outgoing {
		m.In, m.Out = "", reserved.DevWireGuard
	}
	return fmt.Sprintf("accept %d/udp on the interfaces %s with '%s', and in your firewall's configuration", port, EncryptedDevices, p.Accept(m))
}
