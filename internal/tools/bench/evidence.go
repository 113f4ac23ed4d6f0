package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// tapCycle is the time in which a busy node looks at all packets once.
const tapCycle = 51 * time.Second

// watchPrograms are those of internal/feature/evidence/host.
var watchPrograms = []string{"shoal_received", "shoal_sent", "shoal_unsent", "shoal_dropped", "shoal_repeated", "shoal_reanswer", "shoal_ended"}

// spent is CPU time in seconds.
type spent struct{ machine, programs, agents float64 }

// evidence measures which share of the CPU time under a load goes to looking at its packets.
func (b *bench) evidence() (err error) {
	say("lab up (%s)", b.dataPath)
	defer func() {
		_, derr := b.shoal("lab", "down", "--name", b.lab)
		err = errors.Join(err, derr)
	}()
	if _, err := b.shoal("lab", "up", "--encrypt=false", "--name", b.lab, "--nodes", "2", "--no-containers", "--data-path", b.dataPath); err != nil {
		return err
	}
	ways, err := b.pair("app", "", "")
	if err != nil {
		return err
	}
	end, err := b.serveAll(ways)
	defer end()
	if err != nil {
		return err
	}
	stats, err := ebpf.EnableStats(unix.BPF_STATS_RUN_TIME)
	if err != nil {
		return err
	}
	defer stats.Close()
	return b.evidenceRows(ways[0])
}

func (b *bench) evidenceRows(w way) error {
	seconds, url := strconv.Itoa(int(tapCycle.Seconds())), fmt.Sprintf("http://%s:%d/", w.to, w.port)
	run := func(args ...string) func() error { return func() error { return w.from.plain(args...).Run() } }
	time.Sleep(calmAfter)
	idle, err := b.spentOn(run("sleep", seconds))
	if err != nil {
		return err
	}
	fmt.Println("| load | its CPU time, % of a core | the programs, % of that | the agents, % of that |\n|---|---|---|---|")
	for _, load := range []struct {
		name string
		run  func() error
	}{
		{"20 new connections a second", run(filepath.Join(b.bin, "load"), "-rate", "20", "-for", seconds+"s", url)},
		{"new connections, in the first minute", run("wrk", "-t1", "-c16", "-d"+seconds, "-H", "Connection: close", url)},
		{"new connections", run("wrk", "-t1", "-c16", "-d"+seconds, "-H", "Connection: close", url)},
		{"requests on open connections", run("wrk", "-t1", "-c16", "-d"+seconds, url)},
		{"one TCP stream", run("iperf3", "-c", w.to, "-p", streamPort, "-t", seconds)},
		{"a flood of dropped datagrams", w.flood},
	} {
		say("%s", load.name)
		s, err := b.spentOn(load.run)
		if err != nil {
			return fmt.Errorf("%s: %w", load.name, err)
		}
		all := s.machine - idle.machine
		fmt.Printf("| %s | %.0f | %.1f | %.1f |\n", load.name, 100*all/tapCycle.Seconds(),
			100*max(0, s.programs-idle.programs)/all, 100*max(0, s.agents-idle.agents)/all)
	}
	return nil
}

// flood sends datagrams to a port that no program has.
func (w way) flood() error {
	return w.from.do(func() error {
		conn, err := net.ListenPacket("udp", ":0")
		if err != nil {
			return err
		}
		defer conn.Close()
		to := &net.UDPAddr{IP: net.ParseIP(w.to), Port: 9}
		for end := time.Now().Add(tapCycle); err == nil && time.Now().Before(end); {
			_, err = conn.WriteTo([]byte("flood"), to)
		}
		return err
	})
}

// spentOn returns the CPU time that is used while a load runs.
func (b *bench) spentOn(load func() error) (spent, error) {
	before, err := b.spent()
	if err == nil {
		err = load()
	}
	after, aerr := b.spent()
	return spent{after.machine - before.machine, after.programs - before.programs, after.agents - before.agents}, errors.Join(err, aerr)
}

func (b *bench) spent() (spent, error) {
	nodes, err1 := usageOf([]place{b.ns("node1"), b.ns("node2")})
	machine, err2 := machineTime()
	programs, err3 := programTime(watchPrograms)
	return spent{machine, programs, nodes.cpu}, errors.Join(err1, err2, err3)
}

// machineTime returns the seconds in which the cores have worked since the boot.
func machineTime() (float64, error) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	var user, nice, system, idle, wait, irq, softirq float64
	_, err = fmt.Sscan(strings.TrimPrefix(string(text), "cpu"), &user, &nice, &system, &idle, &wait, &irq, &softirq)
	const ticks = 100 // of a second
	return (user + nice + system + irq + softirq) / ticks, err
}

// programTime returns the seconds that the eBPF programs with some names have run, by the kernel's count.
func programTime(names []string) (seconds float64, _ error) {
	found := false
	for id, err := ebpf.ProgramGetNextID(0); err == nil; id, err = ebpf.ProgramGetNextID(id) {
		p, err := ebpf.NewProgramFromID(id)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return 0, err
		}
		info, ierr := p.Info()
		stats, serr := p.Stats()
		if err := errors.Join(ierr, serr, p.Close()); err != nil {
			return 0, err
		}
		if slices.Contains(names, info.Name) {
			found, seconds = true, seconds+stats.Runtime.Seconds()
		}
	}
	if !found {
		return 0, errors.New("the agents have loaded no programs that look at packets")
	}
	return seconds, nil
}
