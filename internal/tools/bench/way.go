package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
)

// place is where a client or a server runs: a network namespace, by name or by path.
type place string

func (p place) path() string {
	if filepath.IsAbs(string(p)) {
		return string(p)
	}
	return "/run/netns/" + string(p)
}

// plain runs a program in the namespace.
func (p place) plain(args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"--net=" + p.path()}, args...)...)
}

// command runs a program with real-time priority, so that other work on the machine disturbs it
// little. With a single core it doesn't, because the program would starve kernel threads such as WireGuard's.
func (p place) command(args ...string) *exec.Cmd {
	if runtime.NumCPU() == 1 {
		return p.plain(args...)
	}
	return p.plain(append([]string{"chrt", "-r", "5"}, args...)...)
}

func (p place) run(args ...string) (string, error) {
	out, err := p.command(args...).Output()
	return string(out), err
}

// way is one way from a client to a server.
type way struct {
	name     string
	from, at place // of the client and the server
	to       string
	port     int // of HTTP; each way has its own, because connections that one way left (TIME_WAIT) slow the next
}

// iperf runs iperf3's client, and returns the Gbit/s that arrive.
func (w way) iperf(args ...string) (float64, error) { return w.iperfBy(w.from.command, args...) }

func (w way) iperfBy(command func(...string) *exec.Cmd, args ...string) (float64, error) {
	out, err := command(append([]string{"iperf3", "-J", "-c", strings.Trim(w.to, "[]")}, args...)...).Output()
	if err != nil {
		return 0, fmt.Errorf("%w: %s", err, out)
	}
	return received(string(out))
}

// bulk sends so many MiB over all streams together, and returns Gbit/s.
func (w way) bulk(streams, size int) ([]float64, error) {
	rate, err := w.iperf("-n", fmt.Sprintf("%dM", size), "-P", strconv.Itoa(streams))
	return []float64{rate}, err
}

// streamPort is that of the servers for [way.stream].
const streamPort = "5202"

// stream sends for a second, and returns Gbit/s. Neither end has real-time priority, because that would keep the
// agents from opening its outer connections.
func (w way) stream(args ...string) ([]float64, error) {
	rate, err := w.iperfBy(w.from.plain, append([]string{"-t", "1", "-p", streamPort}, args...)...)
	return []float64{rate}, err
}

// datagrams returns how many datagrams of 64 bytes arrive in a second.
func (w way) datagrams() ([]float64, error) {
	rate, err := w.iperf("-u", "-b", "0", "-l", "64", "-k", "20000")
	return []float64{rate * 1e9 / (64 * 8)}, err
}

func (w way) connections() ([]float64, error) {
	// wrk says what it has when it is interrupted; its own time is in whole seconds.
	out, _ := w.from.run("timeout", "-s", "INT", "0.25", "wrk", "-t1", "-c16", "-d9s", "-H", "Connection: close", fmt.Sprintf("http://%s:%d/", w.to, w.port))
	m := wrkRate.FindStringSubmatch(out)
	if m == nil || wrkFailed.MatchString(out) || strings.HasPrefix(m[1], "0.") {
		return nil, fmt.Errorf("no rate in the output of wrk, or failures: %s", out)
	}
	rate, err := strconv.ParseFloat(m[1], 64)
	return []float64{rate}, err
}
