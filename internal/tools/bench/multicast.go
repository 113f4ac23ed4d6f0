package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/mcast"
)

// cast is a sender and a member, as network namespaces with an eth0.
type cast struct{ name, sender, member string }

// bridged are the commands that connect two namespaces by a bridge in a third one. @ is their common prefix.
const bridged = `set -e
ip netns add @bridge; ip -n @bridge link add br0 up type bridge
for i in 1 2; do
  ip netns add @$i
  ip -n @bridge link add p$i master br0 up type veth peer eth0 netns @$i
  ip -n @$i addr add 10.99.0.$i/24 dev eth0; ip -n @$i link set eth0 up; ip -n @$i route add 224.0.0.0/4 dev eth0
done`

// multicast measures a group's datagrams beside a plain bridge, and how soon a new member gets them.
func (b *bench) multicast() (err error) {
	plain := "shoal-" + b.lab + "plain-"
	defer func() {
		_, derr := b.shoal("lab", "down", "--name", b.lab)
		err = errors.Join(err, derr, nl.Remove(plain+"1"), nl.Remove(plain+"2"), nl.Remove(plain+"bridge"))
	}()
	script := strings.ReplaceAll(bridged, "@", plain)
	if out, err := exec.CommandContext(context.Background(), "sh", "-c", script).CombinedOutput(); err != nil {
		return fmt.Errorf("make a bridge: %w: %s", err, out)
	}
	tasks, err := b.castingTasks()
	if err != nil {
		return err
	}
	ways := []cast{
		{"a plain bridge", plain + "1", plain + "2"},
		{"Shoal, on one node", tasks[0], tasks[1]},
		{"Shoal, to another node", tasks[0], tasks[2]},
	}
	rates, ratios, joins := make([][]float64, len(ways)), make([][]float64, len(ways)), make([][]float64, len(ways))
	group := netip.MustParseAddr("239.1.0.0")
	for round := range b.rounds {
		for i, w := range ways {
			group = group.Next()
			join, jerr := w.join(netip.AddrPortFrom(group, 5000))
			group = group.Next()
			rate, err := w.iperf(group, b.seconds)
			if err = errors.Join(jerr, err); err != nil {
				return fmt.Errorf("%s: %w", w.name, err)
			}
			rates[i], joins[i] = append(rates[i], rate), append(joins[i], join)
			ratios[i] = append(ratios[i], rate/rates[0][round])
		}
	}
	fmt.Printf("| median of %d | datagrams/s that arrive | to the bridge | from a join to the first datagram, s |\n|---|---|---|---|\n", b.rounds)
	for i, w := range ways {
		fmt.Printf("| %s | %.0f | %.2f (%.2f to %.2f) | %.2f |\n", w.name, median(rates[i]), median(ratios[i]),
			slices.Min(ratios[i]), slices.Max(ratios[i]), median(joins[i]))
	}
	return nil
}

// castingTasks starts a lab, and returns the namespaces of two tasks on one node and a third on another.
func (b *bench) castingTasks() (namespaces []string, err error) {
	if _, err := b.shoal("lab", "up", "--encrypt=false", "--name", b.lab, "--nodes", "2", "--no-containers"); err != nil {
		return nil, err
	}
	if _, err := b.on("node1", strings.Fields("shoal net create --opt multicast --opt multicast-rate=10000000 app")...); err != nil {
		return nil, err
	}
	for i, node := range []string{"node1", "node1", "node2"} {
		name := fmt.Sprint("t", i)
		if _, err := b.on("node1", "shoal", "run", "-d", "--name", name, "--node", node, "--network", "app", "--", "sleep", "1d"); err != nil {
			return nil, err
		}
		found, err := nl.List("shoal-" + b.lab + "-" + node + "-task-" + name)
		if err != nil || len(found) != 1 {
			return nil, errors.Join(err, fmt.Errorf("task %s has the namespaces %v", name, found))
		}
		namespaces = append(namespaces, found[0])
	}
	return namespaces, nil
}

// join returns the seconds from a member's join until it gets a datagram.
func (c cast) join(group netip.AddrPort) (float64, error) {
	sender, err := mcast.Open(c.sender, "eth0", group, false)
	if err != nil {
		return 0, err
	}
	defer sender.Close()
	member, err := mcast.Open(c.member, "eth0", group, true)
	if err != nil {
		return 0, err
	}
	defer member.Close()
	began := time.Now()
	err = sender.Reaches(member, "first", 10*time.Second)
	return time.Since(began).Seconds(), err
}

// receivedBytes finds the amount in a line of iperf's server, with --format b.
var receivedBytes = regexp.MustCompile(`sec +(\d+) Bytes`)

// iperf returns how many datagrams of 1,400 bytes arrive in a second, if the sender sends as fast as it can.
func (c cast) iperf(group netip.Addr, seconds int) (float64, error) {
	const size = 1400
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(seconds+30)*time.Second)
	defer cancel()
	run := func(netns, args string, a ...any) *exec.Cmd {
		return exec.CommandContext(ctx, "ip", strings.Fields("netns exec "+netns+" iperf -u -f b "+fmt.Sprintf(args, a...))...)
	}
	var report strings.Builder
	server := run(c.member, "-s -B %s -l %d -w 4M -t %d", group, size, seconds+2)
	server.Stdout = &report
	if err := server.Start(); err != nil {
		return 0, err
	}
	time.Sleep(time.Second) // for its join
	err := run(c.sender, "-c %s -l %d -b 100G -t %d", group, size, seconds).Run()
	if err = errors.Join(err, server.Wait()); err != nil {
		return 0, fmt.Errorf("iperf: %w", err)
	}
	found := receivedBytes.FindStringSubmatch(report.String())
	if found == nil {
		return 0, fmt.Errorf("iperf's server has received nothing: %s", report.String())
	}
	n, err := strconv.ParseFloat(found[1], 64)
	return n / size / float64(seconds), err
}
