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

// The ways of applications, beside wayDocker.
const (
	wayNodes     = "the nodes"
	wayShoal     = "Shoal"
	wayWireGuard = "plain WireGuard"
	wayEncrypted = "encrypted"
	wayMesh      = "mesh"
	wayIPsec     = "Swarm's encrypted"
)

// Titles of their tables.
const (
	titlePlain     = "unencrypted"
	titleEncrypted = "with encryption"
)

// apps has two labs with cloud cards, one of them in the mesh, and a swarm. Its ways are to names.
type apps struct {
	*bench
	programs
	guest     bool // of scripts/vm/run: its kernel has IPVS, WireGuard and IPsec
	labs      []*lab.Lab
	swarm     swarm
	tunnels   tunnels
	ways      []way
	addresses map[string]string // of the servers of ways to names, by the name of the way
	got       samples
}

// apps measures some parts of what applications get.
func (b *bench) apps(parts []string) (err error) {
	if slices.Equal(parts, []string{"database"}) {
		_, err := b.database()
		return err
	}
	a := &apps{bench: b, guest: b.dataPath != "nft", addresses: map[string]string{}, got: samples{}}
	a.small = a.guest
	all := map[string]func() error{"programs": a.measurePrograms, "crowds": a.measureCrowds, "counts": a.measureCounts, "ciphers": a.measureCiphers}
	if i := slices.IndexFunc(parts, func(part string) bool { return all[part] == nil }); i >= 0 {
		return fmt.Errorf("-apps %s: use programs, crowds, counts or ciphers", parts[i])
	}
	defer func() { err = errors.Join(err, a.end()) }()
	var database string
	if slices.Contains(parts, "programs") {
		database, err = b.database()
	}
	for _, step := range []func() error{func() error { return a.startLab(a.bench, false) }, a.startOthers, a.startOwn, a.prepare,
		func() error { return a.serve(a.ways, database) }} {
		if err == nil {
			err = step()
		}
	}
	for _, part := range parts {
		if err == nil {
			err = all[part]()
		}
	}
	return err
}

func (a *apps) end() error {
	err := errors.Join(a.stop(), a.swarm.stop(), a.removeOthers())
	a.tunnels.stop()
	for _, l := range a.labs {
		err = errors.Join(err, l.Down(context.Background()))
	}
	return err
}

func (a *apps) startLab(in *bench, meshed bool) error {
	say("lab up (%s)", in.lab)
	in.cards = lab.CardsCloud
	l, err := lab.Up(context.Background(), lab.Options{Name: in.lab, Nodes: 2, Managers: 1, Binary: filepath.Join(a.bin, "shoal"),
		Unencrypted: true, DataPath: a.dataPath, Cards: in.cards, Mesh: meshed, AgentArgs: []string{"--fast-path", a.fastPath}})
	if err == nil {
		a.labs = append(a.labs, l)
	}
	return err
}

// startOwn makes Shoal's ways. They come last, because their agents would slow the swarm's start in a guest.
func (a *apps) startOwn() error {
	meshed := *a.bench
	meshed.lab += "m"
	if err := a.startLab(&meshed, true); err != nil {
		return err
	}
	for _, n := range []struct {
		in                  *bench
		way, network, flags string
	}{{a.bench, wayShoal, "app", ""}, {a.bench, wayEncrypted, "secret", "--opt encrypted"}, {&meshed, wayMesh, "app", ""}} {
		ways, err := n.in.pair(n.network, n.flags, "")
		if err != nil {
			return err
		}
		a.addresses[n.way] = ways[0].to
		a.ways = append(a.ways, way{n.way, ways[0].from, ways[0].at, n.network + "-server", countPort})
	}
	return nil
}

// startOthers makes the ways that Shoal's are compared with.
func (a *apps) startOthers() error {
	nodes := a.labs[0].NodeList
	from := tunnelEnd{a.ns("node1"), 0, 1, nodes[0].Addr, newKey()}
	to := tunnelEnd{a.ns("node2"), 0, 2, nodes[1].Addr, newKey()}
	a.ways = append(a.ways, way{wayNodes, from.at, to.at, to.outer.String(), countPort}, way{wayWireGuard, from.at, to.at, to.addr(), countPort})
	say("a swarm of two")
	var err error
	if a.guest {
		// Without udev, nothing loads the code for AES-NI, and IPsec would have a fifth of its speed.
		err = errors.Join(shell("modprobe aesni_intel"), kernelTunnel(from, to), a.swarm.startInGuest(a.bench))
	} else {
		err = errors.Join(a.tunnels.start(a.ownWireGuard(), from, to), a.tunnels.start(a.ownWireGuard(), to, from),
			a.dockerMachines(), a.swarm.start(a.bench))
	}
	a.ways = append(a.ways, way{wayDocker, a.swarm.client, a.swarm.server, "app2", countPort})
	if err != nil || !a.guest {
		return err
	}
	client, server := a.swarm.network(&err, "secret", "10.94.0.", "--opt", "encrypted")
	a.ways, a.addresses[wayIPsec] = append(a.ways, way{wayIPsec, client, server, "secret2", countPort}), "10.94.0.102"
	return err
}

// only returns the ways with some names, in that order.
func (a *apps) only(names ...string) (ways []way) {
	for _, name := range names {
		if i := slices.IndexFunc(a.ways, func(w way) bool { return w.name == name }); i >= 0 {
			ways = append(ways, a.ways[i])
		}
	}
	return ways
}

func (a *apps) measure(rounds int, ways []way, probes ...probe) (rows []string, err error) {
	for r := 0; r < rounds && err == nil; r++ {
		err = a.got.round(r, ways, probes...)
	}
	for _, p := range probes {
		rows = append(rows, p.columns...)
	}
	return rows, err
}

func (a *apps) measurePrograms() error {
	rounds, loads := 1, a.loads() // in a guest, a round takes a quarter of an hour, and other work can't disturb it
	if !a.guest {
		rounds, loads = a.rounds, append(loads, probe{[]string{oneStream}, a.stream})
	}
	rows, err := a.measure(rounds, a.ways, loads...)
	if err != nil {
		return err
	}
	a.printRatios(titlePlain, rows, wayNodes, [2]string{wayShoal, wayNodes}, [2]string{wayShoal, wayDocker})
	last := [][2]string{{wayEncrypted, wayDocker}}
	if a.guest {
		last = [][2]string{{wayEncrypted, wayIPsec}}
	}
	a.printRatios(titleEncrypted, rows, wayWireGuard, append([][2]string{{wayEncrypted, wayWireGuard}, {wayMesh, wayWireGuard}}, last...)...)
	return nil
}

// headOf is the head of a column of ratios.
func headOf(way, to string) string { return way + " ÷ " + to }

// printRatios prints a table with the figures of one way, and the ratios of some pairs of ways.
func (a *apps) printRatios(title string, rows []string, base string, pairs ...[2]string) {
	fmt.Printf("| %s | %s |", title, base)
	for _, p := range pairs {
		fmt.Printf(" %s |", headOf(p[0], p[1]))
	}
	fmt.Printf("\n|%s\n", strings.Repeat("---|", 2+len(pairs)))
	for _, row := range rows {
		fmt.Printf("| %s | %s |", row, digits(median(a.got[row][base])))
		for _, p := range pairs {
			fmt.Printf(" %s |", ratio(a.got[row][p[0]], a.got[row][p[1]]))
		}
		fmt.Println()
	}
	fmt.Println()
}

// measureCrowds measures what plain TCP gains for many connections.
func (a *apps) measureCrowds() error {
	const crowdSeconds, seconds = 10, 2
	rows, err := a.measure(a.rounds, a.only(wayNodes, wayShoal, wayDocker), probe{[]string{"300 connections, 1 MB, requests/s"},
		func(w way) ([]float64, error) { return a.fetch(w, "1MB", true, 300, crowdSeconds) }})
	if err != nil {
		return err
	}
	a.printRatios("many connections", rows, wayNodes, [2]string{wayShoal, wayNodes}, [2]string{wayShoal, wayDocker})

	ways := a.only(wayShoal, wayShoal)
	const inVXLAN = "`--plain-tcp=false`"
	ways[1].name = inVXLAN
	cost := func(row string, connections int) probe {
		return probe{[]string{row}, func(w way) ([]float64, error) {
			if _, err := a.on("node1", "shoal", "cluster", "update", fmt.Sprint("--plain-tcp=", w.name != inVXLAN)); err != nil {
				return nil, err
			}
			before, err1 := machineTime()
			rate, err2 := a.fetch(w, "1MB", false, connections, seconds)
			after, err3 := machineTime()
			if err := errors.Join(err1, err2, err3); err != nil {
				return nil, err
			}
			return []float64{(after - before) * 1e3 / (rate[0] * seconds)}, nil
		}}
	}
	rows, err = a.measure(a.rounds, ways, cost("one at a time", 1), cost("16 at a time", 16))
	if err == nil {
		a.printRatios("CPU time of 1 MB on a new connection, ms", rows, inVXLAN, [2]string{wayShoal, inVXLAN})
		_, err = a.on("node1", "shoal", "cluster", "update", "--plain-tcp")
	}
	return err
}
