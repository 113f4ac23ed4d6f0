package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/lab"
)

// Ways of the run vm-apps, beside wayMesh and wayWireGuard.
const (
	wayDefault = "Shoal's default"
	wayForced  = "Shoal's WireGuard"
	wayIPsec   = "Swarm's encrypted"
	wayOpen    = "Swarm's unencrypted"
)

// Its tables begin with the kernel's version and one of these, or titleCounts.
const (
	titleApps       = "applications"
	titleStreams    = "streams"
	titleOperations = "operations"
	titleDaemons    = "daemons, % of the time"
)

// streamPairs are the ways whose streams are compared.
var streamPairs = [][2]string{
	{wayDefault, wayIPsec}, {wayDefault, wayForced}, {wayForced, wayIPsec}, {wayForced, wayWireGuard}, {wayMesh, wayWireGuard},
}

// guestApps compares a default cluster with others in a guest of 'scripts/vm/run --steady'. The clock counts
// instructions, so the systems need not take turns. Each runs alone, and pays only for its own eBPF programs and rules.
type guestApps struct {
	*bench
	database string
	got      samples
	shares   samples // of the daemons in the samples' time, in %
	rows     []string
	docker   string // its version
}

// subject is a way to a server's name, with the server's addresses.
type subject struct {
	way
	addr string
	vip  *way // only its operations are counted; nil: none
	apps bool // false: only a stream is measured
}

func countRow(by, name string) string { return by + ": " + name }

func (b *bench) guestApps() (err error) {
	g := &guestApps{bench: b, got: samples{}, shares: samples{}}
	b.cards = lab.CardsCloud
	g.database, err = b.database()
	if err != nil {
		return err
	}
	// Without udev, nothing loads the code for AES-NI, and IPsec would have a fifth of its speed. Swarm comes first,
	// because only Shoal loads esp4_offload.
	if err := shell("modprobe -a aesni_intel br_netfilter"); err != nil {
		return fmt.Errorf("-vm-apps needs a guest of 'scripts/vm/run --steady': %w", err)
	}
	for _, system := range []func() error{g.swarmed, g.byDefault, g.forced, g.meshed} {
		if err := system(); err != nil {
			return err
		}
	}
	return g.print()
}

// inLab calls fn with a new lab, and the way between two of its tasks.
func (g *guestApps) inLab(name string, o lab.Options, fn func(*lab.Lab, subject) error) (err error) {
	say("lab up (%s)", name)
	o.Name, o.Nodes, o.Managers, o.Binary, o.DataPath, o.Cards = g.lab, 2, 1, filepath.Join(g.bin, "shoal"), g.dataPath, g.cards
	l, err := lab.Up(context.Background(), o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Down(context.Background())) }()
	ways, err := g.pair("app", "", "")
	if err := errors.Join(err, g.plainSwitch()); err != nil {
		return err
	}
	return fn(l, subject{way: way{name, ways[0].from, ways[0].at, "app-server", countPort}, addr: ways[0].to})
}

func (g *guestApps) byDefault() error {
	return g.inLab(wayDefault, lab.Options{}, func(_ *lab.Lab, s subject) error {
		vip, err := g.on("node1", "shoal", "svc", "ls", "-f", "name="+s.to, "--format", "{{.VirtualIP}}")
		if err != nil {
			return err
		}
		s.apps, s.vip = true, &way{countRow(byVIP, s.name), s.from, s.at, strings.TrimSpace(vip), countPort}
		return g.measure(s, g.byESP)
	})
}

func (g *guestApps) forced() error {
	return g.inLab(wayForced, lab.Options{AgentArgs: []string{"--cipher", "wireguard"}}, func(_ *lab.Lab, s subject) error {
		return g.measure(s, g.byWireGuard)
	})
}

func (g *guestApps) meshed() error {
	return g.inLab(wayMesh, lab.Options{Mesh: true}, func(l *lab.Lab, s subject) error {
		from := tunnelEnd{g.ns("node1"), 0, 1, l.NodeList[0].Addr, newKey()}
		to := tunnelEnd{g.ns("node2"), 0, 2, l.NodeList[1].Addr, newKey()}
		if err := errors.Join(g.measure(s, unchecked), kernelTunnel(from, to)); err != nil {
			return err
		}
		return g.measure(subject{way: way{wayWireGuard, from.at, to.at, to.addr(), countPort}, addr: to.addr()}, unchecked)
	})
}

func (g *guestApps) swarmed() (err error) {
	const secretName, secretAddr = "secret2", "10.94.0.102"
	say("a swarm of two")
	// No lab runs now, so the swarm gets an underlay of its own.
	wire := string(g.ns("underlay"))
	var s swarm
	defer func() { err = errors.Join(err, s.stop(), g.removeOthers(), ip("netns del "+wire)) }()
	err = shell(`ip netns add "$1"; ip -n "$1" link add br0 up type bridge; ip -n "$1" addr add 172.30.0.254/24 dev br0`, wire)
	if err != nil {
		return err
	}
	open, err := s.countedWays(g.bench)
	// The containers join a second network, because a guest takes half a minute to start another.
	s.do(&err, 0, "network", "create", "-d", "overlay", "--attachable", "--subnet", "10.94.0.0/24", "--opt", "encrypted", "secret")
	s.do(&err, 0, "network", "connect", "secret", "app1")
	s.do(&err, 1, "network", "connect", "--ip", secretAddr, "--alias", secretName, "secret", "app2")
	if err != nil {
		return err
	}
	g.docker, open[0].name = s.version, countRow(byVIP, wayOpen)
	return g.measure(subject{way{wayIPsec, s.client, s.server, secretName, countPort}, secretAddr, &open[0], true}, unchecked)
}

// measure takes all samples of a subject, within a check of its cipher.
func (g *guestApps) measure(s subject, check cipherCheck) (err error) {
	idlers, err := findDaemons()
	if err != nil {
		return err
	}
	p := &programs{small: true}
	defer func() { err = errors.Join(err, p.stop()) }()
	database, loads := "", []probe{{[]string{oneStream}, p.stream}}
	if s.apps {
		database, loads = g.database, append(loads, p.loads()...)
	}
	if err := p.prepare(); err != nil {
		return err
	}
	if err := p.serve([]way{s.way}, database); err != nil {
		return err
	}
	for i, load := range loads {
		loads[i] = idlers.leftOut(load, g.shares)
		if !slices.Contains(g.rows, load.columns[0]) {
			g.rows = append(g.rows, load.columns[0])
		}
	}
	traffic := func() error { _, err := p.stream(s.way); return err }
	return check(traffic, func() error { return g.takeRounds(s, loads) })
}

func (g *guestApps) takeRounds(s subject, loads []probe) error {
	counts := []way{{countRow(byAddress, s.name), s.from, s.at, s.addr, countPort}}
	if s.vip != nil {
		counts = append(counts, *s.vip)
	}
	for r := range g.rounds {
		if err := g.got.round(r, counts, whileBusy(counts[0], countProbes)...); err != nil {
			return err
		}
		if err := g.got.round(r, []way{s.way}, whileBusy(counts[0], loads)...); err != nil {
			return err
		}
	}
	return nil
}

func (g *guestApps) print() error {
	version, release, err := guestKernel()
	if err != nil {
		return err
	}
	title := func(of string) string { return "Linux " + version + ", " + of }
	g.got.printRatios(title(titleApps), g.rows, wayIPsec, [2]string{wayDefault, wayIPsec})
	fmt.Printf("| %s | Gbit/s of the first | ratio |\n|---|---|---|\n", title(titleStreams))
	streams := g.got[oneStream]
	for _, p := range streamPairs {
		fmt.Printf("| %s | %s | %s |\n", headOf(p[0], p[1]), digits(median(streams[p[0]])), ratio(streams[p[0]], streams[p[1]]))
	}
	fmt.Println()
	fmt.Printf("| %s | ratio |\n|---|---|\n", title(titleOperations))
	for _, operation := range []string{opConnection, opKept} {
		took := g.got[operation]
		fmt.Printf("| %s | %s |\n", operation, ratio(took[countRow(byVIP, wayOpen)], took[countRow(byVIP, wayDefault)]))
	}
	fmt.Println()
	group := func(by string, names ...string) (ways []way) {
		for _, name := range names {
			ways = append(ways, way{name: countRow(by, name)})
		}
		return ways
	}
	g.got.printCounts(version, [][]way{group(byVIP, wayOpen, wayDefault), group(byAddress, wayIPsec, wayDefault, wayForced, wayMesh, wayWireGuard)})
	fmt.Printf("| %s | %s | %s |\n|---|---|---|\n", title(titleDaemons), wayDefault, wayIPsec)
	for _, row := range g.rows {
		fmt.Printf("| %s | %.1f | %.1f |\n", row, median(g.shares[row][wayDefault]), median(g.shares[row][wayIPsec]))
	}
	fmt.Printf("\nThe guest's kernel is %s, and Docker's version %s.\n\n", release, g.docker)
	return nil
}
