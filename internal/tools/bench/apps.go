package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/shoalnet/shoal/internal/lab"
)

// The ways of applications, beside wayDocker.
const (
	wayNodes     = "the nodes"
	wayShoal     = "Shoal"
	wayWireGuard = "plain WireGuard"
	wayEncrypted = "encrypted"
	wayMesh      = "mesh"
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
	labs    []*lab.Lab
	swarm   swarm
	tunnels tunnels
	ways    []way
	got     samples
}

// apps measures some parts of what applications get.
func (b *bench) apps(parts []string) (err error) {
	if slices.Equal(parts, []string{"database"}) {
		_, err := b.database()
		return err
	}
	a := &apps{bench: b, got: samples{}}
	all := map[string]func() error{"programs": a.measurePrograms, "crowds": a.measureCrowds, "ciphers": a.measureCiphers}
	if i := slices.IndexFunc(parts, func(part string) bool { return all[part] == nil }); i >= 0 {
		return fmt.Errorf("-apps %s: use programs, crowds or ciphers", parts[i])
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

// startOwn makes Shoal's ways.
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
	err := errors.Join(a.tunnels.start(a.ownWireGuard(), from, to), a.tunnels.start(a.ownWireGuard(), to, from),
		a.dockerMachines(), a.swarm.start(a.bench))
	a.ways = append(a.ways, way{wayDocker, a.swarm.client, a.swarm.server, "app2", countPort})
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
	rows, err := a.measure(a.rounds, a.ways, append(a.loads(), probe{[]string{oneStream}, a.stream})...)
	if err != nil {
		return err
	}
	a.got.printRatios(titlePlain, rows, wayNodes, [2]string{wayShoal, wayNodes}, [2]string{wayShoal, wayDocker})
	a.got.printRatios(titleEncrypted, rows, wayWireGuard, [2]string{wayEncrypted, wayWireGuard}, [2]string{wayMesh, wayWireGuard},
		[2]string{wayEncrypted, wayDocker})
	return nil
}

// measureCrowds measures what plain TCP gains for many connections.
func (a *apps) measureCrowds() error {
	const crowdSeconds, seconds = 10, 2
	rows, err := a.measure(a.rounds, a.only(wayNodes, wayShoal, wayDocker), probe{[]string{"300 connections, 1 MB, requests/s"},
		func(w way) ([]float64, error) { return a.fetch(w, "1MB", true, 300, crowdSeconds) }})
	if err != nil {
		return err
	}
	a.got.printRatios("many connections", rows, wayNodes, [2]string{wayShoal, wayNodes}, [2]string{wayShoal, wayDocker})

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
		a.got.printRatios("CPU time of 1 MB on a new connection, ms", rows, inVXLAN, [2]string{wayShoal, inVXLAN})
		_, err = a.on("node1", "shoal", "cluster", "update", "--plain-tcp")
	}
	return err
}
