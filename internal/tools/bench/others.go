package main

import (
	"errors"
	"fmt"
	"os"
)

// others makes what the overlay is compared with: VXLAN alone between two more machines on the underlay, which have
// no rules at all. It also makes two machines for Docker, and a router.
func (b *bench) others() error {
	for n := 1; n <= 2; n++ {
		bare, wire := b.ns(fmt.Sprintf("bare%d", n)), b.ns("underlay")
		dock := b.ns(fmt.Sprintf("docker%d", n))
		for _, line := range []string{
			fmt.Sprintf("netns add %s", bare),
			fmt.Sprintf("-n %s link add benchbare%d type veth peer name eth0 netns %s", wire, n, bare),
			fmt.Sprintf("-n %s link set benchbare%d master br0 up", wire, n),
			fmt.Sprintf("-n %s addr add 172.30.0.20%d/24 dev eth0", bare, n),
			fmt.Sprintf("-n %s link set eth0 up", bare),
			fmt.Sprintf("-n %s link add benchvx type vxlan id 78 dstport 4789 local 172.30.0.20%d remote 172.30.0.20%d", bare, n, 3-n),
			fmt.Sprintf("-n %s addr add 10.98.0.%d/24 dev benchvx", bare, n),
			fmt.Sprintf("-n %s link set benchvx mtu 1450 up", bare),

			fmt.Sprintf("netns add %s", dock),
			fmt.Sprintf("-n %s link add benchdocker%d type veth peer name eth0 netns %s", wire, n, dock),
			fmt.Sprintf("-n %s link set benchdocker%d master br0 up", wire, n),
			fmt.Sprintf("-n %s addr add 172.30.0.21%d/24 dev eth0", dock, n),
			fmt.Sprintf("-n %s link set eth0 up", dock),
		} {
			if err := ip(line); err != nil {
				return err
			}
		}
	}
	return b.router()
}

// A client outside and node2 have these addresses for each other. Packets between them pass the router.
const routedClient, routedNode = "172.31.0.1", "172.31.0.2"

// router makes a machine on the underlay that only forwards. No entry node can do less.
func (b *bench) router() error {
	ns, wire, node := b.ns("router"), b.ns("underlay"), b.ns("node2")
	for _, line := range []string{
		fmt.Sprintf("netns add %s", ns),
		fmt.Sprintf("-n %s link add benchrouter type veth peer name eth0 netns %s", wire, ns),
		fmt.Sprintf("-n %s link set benchrouter master br0 up", wire),
		fmt.Sprintf("-n %s addr add 172.30.0.220/24 dev eth0", ns),
		fmt.Sprintf("-n %s link set eth0 up", ns),
		fmt.Sprintf("netns exec %s sysctl -q net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0", ns),
		fmt.Sprintf("-n %s route add %s via 172.30.0.254", ns, routedClient),
		fmt.Sprintf("-n %s route add %s via 172.30.0.2", ns, routedNode),
		fmt.Sprintf("-n %s addr add %s/32 dev lo", wire, routedClient),
		fmt.Sprintf("-n %s route add %s via 172.30.0.220 src %s", wire, routedNode, routedClient),
		fmt.Sprintf("-n %s addr add %s/32 dev lo", node, routedNode),
		fmt.Sprintf("-n %s route add %s via 172.30.0.220", node, routedClient),
	} {
		if err := ip(line); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) removeOthers() (err error) {
	for _, name := range []string{"bare1", "bare2", "docker1", "docker2", "router"} {
		if _, serr := os.Stat("/run/netns/" + string(b.ns(name))); serr == nil {
			err = errors.Join(err, ip("netns del "+string(b.ns(name))))
		}
	}
	return err
}
