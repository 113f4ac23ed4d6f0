package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/lab"
)

// others makes what the overlay is compared with: VXLAN alone between two more machines on the underlay, which have
// no rules at all. It also makes two machines for Docker, and a router.
func (b *bench) others() error {
	err := b.dockerMachines()
	for n := 1; n <= 2 && err == nil; n++ {
		name := fmt.Sprint("bare", n)
		err = b.machine(name, 200+n,
			fmt.Sprintf("-n %s link add benchvx type vxlan id 78 dstport 4789 local 172.30.0.20%d remote 172.30.0.20%d", b.ns(name), n, 3-n),
			fmt.Sprintf("-n %s addr add 10.98.0.%d/24 dev benchvx", b.ns(name), n),
			fmt.Sprintf("-n %s link set benchvx mtu 1450 up", b.ns(name)))
	}
	if err != nil {
		return err
	}
	return b.router()
}

func (b *bench) dockerMachines() error {
	return errors.Join(b.machine("docker1", 211), b.machine("docker2", 212))
}

// machine makes a namespace on the underlay, with a card like those of the lab's nodes and the last number of its
// address. Then it runs further commands of ip.
func (b *bench) machine(name string, number int, lines ...string) error {
	ns, wire, port := b.ns(name), b.ns("underlay"), "bench"+name
	if err := ip("netns add " + string(ns)); err != nil {
		return err
	}
	if err := nltest.Cable(string(ns), "eth0", string(wire), port); err != nil {
		return err
	}
	first := []string{
		fmt.Sprintf("-n %s link set %s master br0 up", wire, port),
		fmt.Sprintf("-n %s addr add 172.30.0.%d/24 dev eth0", ns, number),
		fmt.Sprintf("-n %s link set eth0 up", ns),
	}
	if b.cards == lab.CardsCloud {
		const off = "tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off"
		first = append(first, fmt.Sprintf("netns exec %s ethtool -K eth0 %s gro on", ns, off), fmt.Sprintf("netns exec %s ethtool -K %s %s", wire, port, off))
	}
	for _, line := range append(first, lines...) {
		if err := ip(line); err != nil {
			return err
		}
	}
	return nil
}

// A client outside and node2 have these addresses for each other. Packets between them pass the router.
const routedClient, routedNode = "172.31.0.1", "172.31.0.2"

// router makes a machine on the underlay that only forwards. No entry node can do less.
func (b *bench) router() error {
	ns, wire, node := b.ns("router"), b.ns("underlay"), b.ns("node2")
	return b.machine("router", 220,
		fmt.Sprintf("netns exec %s sysctl -q net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0", ns),
		fmt.Sprintf("-n %s route add %s via 172.30.0.254", ns, routedClient),
		fmt.Sprintf("-n %s route add %s via 172.30.0.2", ns, routedNode),
		fmt.Sprintf("-n %s addr add %s/32 dev lo", wire, routedClient),
		fmt.Sprintf("-n %s route add %s via 172.30.0.220 src %s", wire, routedNode, routedClient),
		fmt.Sprintf("-n %s addr add %s/32 dev lo", node, routedNode),
		fmt.Sprintf("-n %s route add %s via 172.30.0.220", node, routedClient))
}

func (b *bench) removeOthers() (err error) {
	for _, name := range []string{"bare1", "bare2", "docker1", "docker2", "router"} {
		if _, serr := os.Stat("/run/netns/" + string(b.ns(name))); serr == nil {
			err = errors.Join(err, ip("netns del "+string(b.ns(name))))
		}
	}
	return err
}
