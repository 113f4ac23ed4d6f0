package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/lab"
)

const (
	// calmAfter is longer than a cluster stays alert after a change, and calmFor a multiple of its slow sweeps.
	calmAfter, calmFor = 25 * time.Second, 60 * time.Second
	month              = 30 * 24 * time.Hour
)

// idle measures three managers with one service beside a swarm's, and the line of two machines at home.
func (b *bench) idle() (err error) {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	home := lab.Site{Name: "home", Nodes: []string{"node2", "node3"}}
	var labs []*lab.Lab
	for _, o := range []lab.Options{{Name: b.lab, Unencrypted: true}, {Name: b.lab + "home", Managers: 1, Mesh: true, Public: true, Sites: []lab.Site{home}}} {
		l, uerr := b.meshLab(ctx, o)
		if uerr != nil {
			return uerr
		}
		defer func() { err = errors.Join(err, l.Down(context.WithoutCancel(ctx))) }()
		labs = append(labs, l)
		for _, line := range []string{"net create app", "svc create -q --name web --replicas 3 --network app -p 8080:80 -- " + filepath.Join(b.bin, "whoami")} {
			if _, err := l.Run(ctx, "node1", strings.Fields("shoal "+line)...); err != nil {
				return err
			}
		}
	}
	var s swarm
	machines, err := s.startManagers(b)
	defer func() {
		err = errors.Join(err, s.stop(), inParallel(len(machines), func(i int) error { return ip("netns del " + string(machines[i])) }))
	}()
	if err != nil {
		return err
	}
	router, err := labs[1].Router("home")
	if err != nil {
		return err
	}
	var nodes []place
	for _, n := range labs[0].NodeList {
		nodes = append(nodes, place(n.Netns))
	}
	say("idle")
	sleep.For(ctx, calmAfter)
	return idleRows(ctx, nodes, machines[1:], place(router.Netns), s.version)
}

// startManagers makes a swarm of three managers with one service. It returns the namespaces that it has made, also if
// it fails: a switch, and the machines.
func (s *swarm) startManagers(b *bench) (made []place, err error) {
	if made, err = b.bridged("swarm", 3); err != nil {
		return made, err
	}
	if err := s.startDaemons(b, made[1:]); err != nil {
		return made, err
	}
	leader := bridgedAddr(1).String()
	s.do(&err, 0, "swarm", "init", "--advertise-addr", leader)
	token := s.do(&err, 0, "swarm", "join-token", "-q", "manager")
	s.do(&err, 1, "swarm", "join", "--token", token, leader+":2377")
	s.do(&err, 2, "swarm", "join", "--token", token, leader+":2377")
	s.do(&err, 0, "network", "create", "-d", "overlay", "app")
	s.do(&err, 0, "service", "create", "-q", "--name", "web", "--replicas", "3", "--network", "app", "-p", "8080:80", "--no-resolve-image", "whoami:1")
	return made, err
}

// usage is what some machines have used so far.
type usage struct{ cpu, packets, memory float64 }

// usageOf counts the packets that machines have sent, and the CPU time of all processes in their namespaces.
func usageOf(machines []place) (u usage, _ error) {
	for _, m := range machines {
		pids, err := m.pids()
		if err != nil {
			return u, err
		}
		sent, serr := sentPackets(pids[0])
		times, terr := cpuTimes(pids)
		if err := errors.Join(serr, terr); err != nil {
			return u, err
		}
		for i, t := range times {
			u.cpu, u.memory = u.cpu+t, u.memory+memory(pids[i], "RssAnon")
		}
		u.packets += sent
	}
	return u, nil
}

// pids returns the processes in a namespace. There is at least one.
func (p place) pids() (pids []int, _ error) {
	want, err := os.Stat(p.path())
	if err != nil {
		return nil, err
	}
	all, err := filepath.Glob("/proc/[0-9]*/ns/net")
	for _, path := range all {
		if got, err := os.Stat(path); err == nil && os.SameFile(got, want) {
			pid, _ := strconv.Atoi(strings.Split(path, "/")[2]) // digits
			pids = append(pids, pid)
		}
	}
	if len(pids) == 0 {
		return nil, errors.Join(err, fmt.Errorf("namespace %s has no process", p))
	}
	return pids, nil
}

// lineBytes returns the bytes that have passed a router's uplink, in both directions.
func lineBytes(router place) (sum float64, _ error) {
	const received, sent = 1, 9 // columns of proc(5)'s net/dev
	text, err := router.plain("cat", "/proc/net/dev").Output()
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > sent && f[0] == "uplink:" {
			in, ierr := strconv.ParseFloat(f[received], 64)
			out, oerr := strconv.ParseFloat(f[sent], 64)
			return in + out, errors.Join(ierr, oerr)
		}
	}
	return 0, errors.Join(err, fmt.Errorf("%s has no uplink", router))
}

func idleRows(ctx context.Context, nodes, machines []place, router place, version string) error {
	var errs []error
	read := func() (ours, theirs usage, line float64) {
		var e [3]error
		line, e[0] = lineBytes(router)
		ours, e[1] = usageOf(nodes)
		theirs, e[2] = usageOf(machines)
		errs = append(errs, e[:]...)
		return ours, theirs, line
	}
	ours0, theirs0, line0 := read()
	began := time.Now()
	sleep.For(ctx, calmFor)
	ours, theirs, line := read()
	if err := errors.Join(append(errs, ctx.Err())...); err != nil {
		return err
	}
	seconds, count := time.Since(began).Seconds(), float64(len(nodes))
	fmt.Printf("| each of three idle managers | Shoal | Swarm %s | to Swarm |\n|---|---|---|---|\n", version)
	row := func(name, format string, a, b float64) {
		fmt.Printf("| %s | "+format+" | "+format+" | %.2f |\n", name, a/count, b/count, a/b)
	}
	row("CPU, % of a core", "%.2f", 100*(ours.cpu-ours0.cpu)/seconds, 100*(theirs.cpu-theirs0.cpu)/seconds)
	row("packets sent, each second", "%.1f", (ours.packets-ours0.packets)/seconds, (theirs.packets-theirs0.packets)/seconds)
	row("own memory, MB", "%.0f", ours.memory, theirs.memory)
	rate := (line - line0) / seconds
	fmt.Printf("\nTwo idle workers behind a router use %.1f kB/s of its line, which is %.1f GB a month.\n", rate/1e3, rate*month.Seconds()/1e9)
	return nil
}
