package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// pairSites is the number of NATs, each with one node.
const pairSites = 6

// newPairs measures the first packet of each pair of nodes behind NATs, and the time until the pair is direct.
func (b *bench) newPairs(ctx context.Context) (err error) {
	o := lab.Options{Name: b.lab, Nodes: 1 + pairSites, NoInit: true}
	for i := range pairSites {
		o.Sites = append(o.Sites, lab.Site{Name: fmt.Sprint("s", i), Nodes: []string{fmt.Sprint("node", i+2)}})
	}
	l, err := b.meshLab(ctx, o)
	if err != nil {
		return err
	}
	var m bareMesh
	var plain tunnels
	defer func() {
		plain.stop()
		err = errors.Join(err, m.stop(), l.Down(context.WithoutCancel(ctx)))
	}()
	var ends []tunnelEnd
	for i, n := range l.NodeList {
		if err := l.KillAgent(n.Name); err != nil {
			return err
		}
		m.places, ends = append(m.places, place(n.Netns)), append(ends, tunnelEnd{at: place(n.Netns), host: i + 1, key: newKey()})
	}
	ends[0].outer = l.NodeList[0].Addr
	if err := errors.Join(m.start(ctx, ends[0].outer), plain.start(b.ownWireGuard(), ends[0], ends[1:]...)); err != nil {
		return err
	}
	since := func(start time.Time) float64 { return time.Since(start).Seconds() * 1e3 }
	var plainAnswer, answer, direct []float64
	for from := 1; from <= pairSites; from++ {
		if err := plain.start(b.ownWireGuard(), ends[from], ends[0]); err != nil {
			return err
		}
		start := time.Now()
		if err := ends[from].at.knock(ctx, netip.MustParseAddr(ends[0].addr())); err != nil {
			return err
		}
		plainAnswer = append(plainAnswer, since(start))
		for to := from + 1; to <= pairSites; to++ {
			start := time.Now()
			if err := m.knock(ctx, from, to); err != nil {
				return err
			}
			answer = append(answer, since(start))
			if err := eventually(ctx, func() error {
				return errors.Join(m.knock(ctx, from, to), m.isDirect(from, to), m.isDirect(to, from))
			}); err != nil {
				return err
			}
			direct = append(direct, since(start))
		}
	}
	fmt.Print("| a new pair | pairs | median, ms | ratio | longest, ms |\n|---|---|---|---|---|\n")
	row := func(name string, ms []float64) {
		fmt.Printf("| %s | %d | %s | %s | %s |\n", name, len(ms), digits(median(ms)), digits(median(ms)/median(plainAnswer)), digits(slices.Max(ms)))
	}
	row("plain wireguard-go, through one NAT: the first answer", plainAnswer)
	row("mesh, through two NATs: the first answer", answer)
	row("mesh, through two NATs: both directions are direct", direct)
	fmt.Println()
	return nil
}
