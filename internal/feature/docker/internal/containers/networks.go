package containers

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// Bridge is the name under which Docker's API shows a node's [spec.NodeBridge].
const Bridge = "bridge"

// NetworkSettings has the networks of a container, and once more its addresses on Bridge.
type NetworkSettings struct {
	container.NetworkSettings
	Bridge                 string
	EndpointID             string
	Gateway                netip.Addr
	IPAddress              netip.Addr
	IPPrefixLen            int
	IPv6Gateway            netip.Addr
	GlobalIPv6Address      netip.Addr
	GlobalIPv6PrefixLen    int
	MacAddress             network.HardwareAddr
	HairpinMode            bool
	LinkLocalIPv6Address   string
	LinkLocalIPv6PrefixLen int
}

// exposed returns the ports that a task serves, whether it publishes them or not.
func exposed(t spec.Task) (out []network.Port) {
	for _, e := range t.Spec.Expose {
		if p, err := network.ParsePort(e); err == nil {
			out = append(out, p)
		}
	}
	for _, p := range t.Ports {
		if port, ok := network.PortFrom(p.Target, network.IPProtocol(p.Protocol)); ok {
			out = append(out, port)
		}
	}
	return out
}

// networkSettings has addresses and ports only while the container runs, and none on the network none.
func (c Container) networkSettings(t spec.Task, posted Posted, nets docker.Networks) (out NetworkSettings) {
	out.Ports, out.Networks = network.PortMap{}, map[string]*network.EndpointSettings{}
	for _, a := range t.Attachments {
		if a.Leaving != 0 || t.Spec.NetworkOf != "" { // it has no network of its own
			continue
		}
		name, e := c.endpoint(t, a, posted, nets)
		out.Networks[name] = e
		if e.NetworkID == ShownID(Bridge) {
			out.EndpointID, out.Gateway, out.IPAddress, out.IPPrefixLen = e.EndpointID, e.Gateway, e.IPAddress, e.IPPrefixLen
			out.IPv6Gateway, out.GlobalIPv6Address = e.IPv6Gateway, e.GlobalIPv6Address
			out.GlobalIPv6PrefixLen, out.MacAddress = e.GlobalIPv6PrefixLen, e.MacAddress
		}
	}
	if !c.Runs() || out.Networks[spec.NoneNetwork] != nil {
		return out
	}
	for _, port := range exposed(t) {
		out.Ports[port] = nil
	}
	for _, p := range t.Ports {
		if port, ok := network.PortFrom(p.Target, network.IPProtocol(p.Protocol)); ok {
			out.Ports[port] = append(out.Ports[port], network.PortBinding{
				HostIP: cmp.Or(p.Addr, netip.IPv4Unspecified()), HostPort: strconv.Itoa(int(p.Published)),
			})
		}
	}
	return out
}

// endpoint returns an attachment with the name of its network.
func (c Container) endpoint(
	t spec.Task, a spec.Attachment, posted Posted, nets docker.Networks,
) (string, *network.EndpointSettings) {
	n := nets[a.Network]
	name := cmp.Or(n.GetName(), a.Network)
	e := &network.EndpointSettings{NetworkID: ShownID(a.Network), Aliases: a.Aliases, Links: a.Links}
	asked := cmp.Or(posted.Endpoints[name], posted.Endpoints[a.Network])
	if spec.IsNodeBridge(name, n.GetNode()) {
		name, e.NetworkID, asked = Bridge, ShownID(Bridge), cmp.Or(posted.Endpoints[spec.DefaultNetwork], posted.Endpoints[Bridge])
	}
	if asked != nil && a.Joined == 0 {
		e.IPAMConfig, e.DriverOpts, e.GwPriority = asked.IPAMConfig, asked.DriverOpts, asked.GwPriority
		e.Links = append(asked.Links, e.Links...)
	}
	mac := a.MAC
	if a.Fixed && e.IPAMConfig == nil {
		e.IPAMConfig = &network.EndpointIPAMConfig{}
		for _, ip := range a.Addrs {
			if ip.Is4() {
				e.IPAMConfig.IPv4Address = ip
			} else {
				e.IPAMConfig.IPv6Address = ip
			}
		}
	}
	if c.Runs() {
		e.EndpointID = t.ID
	}
	if c.Runs() && len(a.Addrs) > 0 {
		mac = cmp.Or(mac, spec.EndpointMAC(a.Addrs[0]))
		for _, dns := range slices.Concat([]string{t.Name}, a.Aliases, []string{c.Life.GetHostname()}) {
			if dns != "" && !slices.Contains(e.DNSNames, dns) {
				e.DNSNames = append(e.DNSNames, dns)
			}
		}
		for _, ip := range a.Addrs {
			bits, gateway := subnetOf(n.GetSubnets(), n.GetGateways(), ip)
			if ip.Is4() {
				e.IPAddress, e.IPPrefixLen, e.Gateway = ip, bits, gateway
			} else {
				e.GlobalIPv6Address, e.GlobalIPv6PrefixLen, e.IPv6Gateway = ip, bits, gateway
			}
		}
	}
	hw, _ := net.ParseMAC(mac)
	e.MacAddress = network.HardwareAddr(hw)
	return name, e
}

// subnetOf returns the prefix length and the gateway of the subnet that an address is in.
func subnetOf(subnets, gateways []string, ip netip.Addr) (bits int, gateway netip.Addr) {
	for i, text := range subnets {
		if p, err := netip.ParsePrefix(text); err == nil && p.Contains(ip) && i < len(gateways) {
			gateway, _ = netip.ParseAddr(gateways[i])
			return p.Bits(), gateway
		}
	}
	return ip.BitLen(), gateway
}
