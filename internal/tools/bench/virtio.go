package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/lab"
)

// Columns of the run over virtio-net. The cables of scripts/vm/run split large packets in one direction.
const (
	virtioSplit = "split, as on a wire"
	virtioWhole = "whole, as on one hypervisor"
)

// virtio compares streams over virtio-net cards with Docker's, and with the nodes' own. It needs a guest of
// 'scripts/vm/run --steady --cables 4'.
func (b *bench) virtio() (err error) {
	if !nltest.HasCards() {
		return errors.New("-virtio needs the cards of 'scripts/vm/run --steady --cables 4'")
	}
	say("lab up (%s)", b.dataPath)
	var s swarm
	defer func() {
		err = errors.Join(err, s.stop(), b.removeOthers())
		_, derr := b.shoal("lab", "down", "--name", b.lab)
		err = errors.Join(err, derr)
	}()
	options := lab.Options{Name: b.lab, Nodes: 2, Binary: filepath.Join(b.bin, "shoal"), DataPath: b.dataPath, Cable: nltest.Cable,
		Unencrypted: true}
	if _, err := lab.Up(context.Background(), options); err != nil {
		return err
	}
	ways, err := b.pair("Shoal", "", "")
	if err != nil {
		return err
	}
	say("a swarm of two")
	if err := s.startInGuest(b); err != nil {
		return err
	}
	ways = []way{{"the nodes themselves", b.ns("node1"), b.ns("node2"), "172.30.0.2", 81}, ways[0], {wayDocker, s.client, s.server, swarmServer, 81}}
	end, err := b.serveAll(ways)
	defer end()
	got := samples{}
	for r := 0; r < b.rounds && err == nil; r++ {
		err = got.round(r, ways, probe{[]string{virtioSplit}, func(w way) ([]float64, error) { return w.stream() }},
			probe{[]string{virtioWhole}, func(w way) ([]float64, error) { return w.stream("-R") }})
	}
	version, _, verr := guestKernel()
	if err = errors.Join(err, verr); err != nil {
		return err
	}
	fmt.Println(got.table("Linux "+version+", one stream, Gbit/s", ways, virtioSplit, virtioWhole))
	return nil
}
