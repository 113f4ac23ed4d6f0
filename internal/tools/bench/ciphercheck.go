package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// cipherCheck calls traffic until the nodes use a cipher, and then measure. It fails unless that cipher has carried the samples.
type cipherCheck func(traffic, measure func() error) error

// unchecked is the cipherCheck of ways with only one cipher.
func unchecked(traffic, measure func() error) error {
	if err := traffic(); err != nil {
		return err
	}
	return measure()
}

// byESP is the cipherCheck for ESP.
func (b *bench) byESP(traffic, measure func() error) error {
	err := eventually(context.Background(), func() error {
		return errors.Join(traffic(), b.ns("node1").usesESP(), b.ns("node2").usesESP())
	})
	if err != nil {
		return fmt.Errorf("the default cluster doesn't change to ESP: %w", err)
	}
	share, err := b.wireGuardShare(measure)
	if err == nil && share > 0.01 {
		return fmt.Errorf("the default cluster left ESP: WireGuard carried %.0f %% of the samples' bytes", 100*share)
	}
	return err
}

// byWireGuard is the cipherCheck for WireGuard.
func (b *bench) byWireGuard(traffic, measure func() error) error {
	share, err := b.wireGuardShare(func() error { return unchecked(traffic, measure) })
	if err == nil && share < 0.5 { // the card also has the outer headers
		return fmt.Errorf("WireGuard carried only %.0f %% of the samples' bytes, in spite of --cipher wireguard", 100*share)
	}
	return err
}

// usesESP fails unless a node has keys for ESP, and routes its peer by their device.
func (p place) usesESP() error {
	states, err1 := p.run("ip", "xfrm", "state", "list", "nokeys")
	routes, err2 := p.run("ip", "route", "show", "dev", "shwx")
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	if states == "" || routes == "" {
		return fmt.Errorf("%s has no xfrm state, or no route by shwx", p)
	}
	return nil
}

// wireGuardShare returns the part of the bytes at node1's card that have passed Shoal's WireGuard devices during fn.
func (b *bench) wireGuardShare(fn func() error) (float64, error) {
	before, err := b.ns("node1").deviceBytes()
	if err != nil {
		return 0, err
	}
	if err := fn(); err != nil {
		return 0, err
	}
	after, err := b.ns("node1").deviceBytes()
	passed := func(device string) float64 { return after[device] - before[device] }
	return (passed("shw0") + passed("shw1")) / passed("eth0"), err
}

// deviceBytes returns the bytes that each device has received and sent.
func (p place) deviceBytes() (map[string]float64, error) {
	const received, sent = 0, 8 // columns of proc(5)'s net/dev
	text, err := p.run("cat", "/proc/net/dev")
	sums := map[string]float64{}
	for line := range strings.Lines(text) {
		device, counters, _ := strings.Cut(strings.TrimSpace(line), ":")
		if f := strings.Fields(counters); len(f) > sent {
			in, err1 := strconv.ParseFloat(f[received], 64)
			out, err2 := strconv.ParseFloat(f[sent], 64)
			sums[device], err = in+out, errors.Join(err, err1, err2)
		}
	}
	return sums, err
}
