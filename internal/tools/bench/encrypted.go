package main

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
)

// encrypted measures an encrypted network beside WireGuard alone. The kernel must have WireGuard.
func (b *bench) encrypted() (err error) {
	defer func() {
		_, derr := b.shoal("lab", "down", "--name", b.lab)
		err = errors.Join(err, derr)
	}()
	if _, err := b.shoal("lab", "up", "--name", b.lab, "--nodes", "2", "--no-containers", "--data-path", b.dataPath); err != nil {
		return err
	}
	secret, err := b.pair("encrypted", "--opt encrypted", "")
	if err != nil {
		return err
	}
	if err := b.wireGuard(); err != nil {
		return err
	}
	ways := []way{{"WireGuard alone", b.ns("node1"), b.ns("node2"), "10.95.0.2", 81}, secret[0]}
	end, err := b.serveAll(ways)
	defer end()
	if err != nil {
		return err
	}
	got := samples{}
	for r := range b.rounds {
		err := got.round(r, ways, probe{[]string{oneStream}, func(w way) ([]float64, error) { return w.bulk(1, 4) }},
			probe{[]string{usualDelay}, way.latency})
		if err != nil {
			return err
		}
	}
	fmt.Println(got.table("between nodes", ways, oneStream, usualDelay))
	return nil
}

// wireGuard connects the two nodes by devices that end with the lab.
func (b *bench) wireGuard() error {
	const script = `key1=$(wg genkey) key2=$(wg genkey)
		side() { # NAMESPACE NUMBER KEY OTHER-NUMBER OTHER-KEY
			ip -n $1 link add benchwg type wireguard
			echo $3 | ip netns exec $1 wg set benchwg listen-port 51900 private-key /proc/self/fd/0 \
				peer $(wg pubkey <<<$5) endpoint 172.30.0.$4:51900 allowed-ips 10.95.0.$4
			ip -n $1 addr add 10.95.0.$2/24 dev benchwg
			ip -n $1 link set benchwg up
		}
		side $1 1 $key1 2 $key2
		side $2 2 $key2 1 $key1`
	out, err := exec.Command("bash", "-ec", script, "bash", string(b.ns("node1")), string(b.ns("node2"))).CombinedOutput()
	if err != nil {
		return fmt.Errorf("set WireGuard up: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}
