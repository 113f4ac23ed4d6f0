package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// floaters are the addresses that node3 holds. Those with an interval, in seconds, are keepalived's.
var floaters = []struct{ name, addr, interval string }{
	{"Shoal", "172.30.0.100", ""},
	{"keepalived, `advert_int 1`", "172.30.0.101", "1"},
	{"keepalived, `advert_int 0.1`", "172.30.0.102", "0.1"},
}

// failover measures for how long addresses don't answer after their node has died.
func (b *bench) failover() (err error) {
	dir, err := os.MkdirTemp("", "bench-failover")
	if err != nil {
		return err
	}
	var daemons sync.WaitGroup
	defer func() {
		_, derr := b.shoal("lab", "down", "--name", b.lab) // which ends keepalived
		daemons.Wait()
		err = errors.Join(err, derr, os.RemoveAll(dir))
	}()
	if _, err := b.shoal("lab", "up", "--encrypt=false", "--name", b.lab, "--nodes", "3"); err != nil {
		return err
	}
	for _, line := range []string{
		"net create app",
		"svc create -q --name web --mode global --network app --publish 8080:80 -- " + filepath.Join(b.bin, "whoami"),
		"address create public " + floaters[0].addr,
	} {
		if _, err := b.on("node1", strings.Fields("shoal "+line)...); err != nil {
			return err
		}
	}
	if err := errors.Join(b.keepalived(&daemons, dir, 1), b.keepalived(&daemons, dir, 2)); err != nil {
		return err
	}
	gaps := make([][]float64, len(floaters))
	for round := range b.rounds {
		if err := b.keepalived(&daemons, dir, 3); err != nil {
			return err
		}
		got, err := b.killHolder()
		if err != nil {
			return err
		}
		say("round %d: %.2f s", round+1, got)
		for i := range gaps {
			gaps[i] = append(gaps[i], got[i])
		}
		if _, err := b.shoal("lab", "start", "--name", b.lab, "node3"); err != nil {
			return err
		}
	}
	fmt.Printf("| without an answer, %d failovers | median, s | min | max | to Shoal |\n|---|---|---|---|---|\n", b.rounds)
	for i, g := range gaps {
		fmt.Printf("| %s | %.2f | %.2f | %.2f | %.2f |\n",
			floaters[i].name, median(g), slices.Min(g), slices.Max(g), median(g)/median(gaps[0]))
	}
	return nil
}

// keepalived starts keepalived on a node. The node with the highest number takes the addresses.
func (b *bench) keepalived(daemons *sync.WaitGroup, dir string, node int) error {
	dir, err := os.MkdirTemp(dir, "")
	if err != nil {
		return err
	}
	conf := "global_defs {\n vrrp_version 3\n}\n"
	for i, f := range floaters[1:] {
		conf += fmt.Sprintf("vrrp_instance v%d {\n interface eth0\n virtual_router_id %[1]d\n priority %d\n"+
			" advert_int %s\n virtual_ipaddress {\n  %s\n }\n}\n", i+1, 50*node, f.interval, f.addr)
	}
	if err := os.WriteFile(filepath.Join(dir, "conf"), []byte(conf), 0o600); err != nil {
		return err
	}
	cmd := exec.Command("ip", "netns", "exec", fmt.Sprintf("shoal-%s-node%d", b.lab, node), "keepalived", "--dont-fork",
		"--vrrp", "-f", dir+"/conf", "--pid", dir+"/pid", "--vrrp_pid", dir+"/vrrp.pid")
	if err := cmd.Start(); err != nil {
		return err
	}
	daemons.Go(func() { _ = cmd.Wait() }) // it is killed with its node
	return nil
}

// killHolder gathers all addresses on node3, kills it, and returns each one's longest silence in seconds.
func (b *bench) killHolder() ([]float64, error) {
	// After a start, keepalived needs its first advertisement, and the replica its place in the virtual IP.
	time.Sleep(8*time.Second + rand.N(time.Second))
	if _, err := b.on("node1", "shoal", "address", "move", "public", "node3"); err != nil {
		return nil, err
	}
	has, err := b.on("node3", "ip", "-o", "addr", "show", "eth0")
	for _, f := range floaters {
		if err != nil || !strings.Contains(has, f.addr+"/") {
			return nil, errors.Join(err, fmt.Errorf("node3 doesn't have the address of %s", f.name))
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 7*time.Second)
	defer cancel()
	gaps := make([]float64, len(floaters))
	var clients sync.WaitGroup
	for i, f := range floaters {
		clients.Go(func() { gaps[i] = b.longestSilence(ctx, netip.MustParseAddrPort(f.addr+":8080")).Seconds() })
	}
	time.Sleep(time.Second)
	_, err = b.shoal("lab", "kill", "--name", b.lab, "node3")
	clients.Wait()
	return gaps, err
}

// longestSilence opens connections from outside of the lab until ctx ends. It returns the longest time in which none
// was accepted.
func (b *bench) longestSilence(ctx context.Context, to netip.AddrPort) (longest time.Duration) {
	var mu sync.Mutex
	last := time.Now()
	answered := func() {
		mu.Lock()
		defer mu.Unlock()
		longest, last = max(longest, time.Since(last)), time.Now()
	}
	var dials sync.WaitGroup
	for sleep.For(ctx, 10*time.Millisecond) {
		dials.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			defer cancel()
			if c, err := nl.Dial(ctx, "shoal-"+b.lab+"-underlay", "tcp", to); err == nil {
				answered()
				c.Close()
			}
		})
	}
	dials.Wait()
	answered()
	return longest
}
