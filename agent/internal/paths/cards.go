package paths

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// This file finds network cards that spoil the tunnel's packets when the kernel leaves checksums or segmentation to them.

// streamProber is a Prober that can also probe TCP. See vxlan.Prober.
type streamProber interface {
	Prober
	Serve() error
	Stream(ctx context.Context, to []netip.Addr, offload bool, result func(i int, resent bool, err error)) error
}

const (
	cardPeers = 16 // nodes that are tried in a period, and at a time
	// cardPeriod is how long a result counts. A virtual machine can move to a host with another card.
	cardPeriod = 5 * time.Minute
	cardAgain  = time.Second // before a node is tried again after another result than tcpWorks; it doubles each time
	cardProofs = 4           // offloaded writes in a row that are lost, while plain ones arrive
	cardStalls = 2           // connections in a row that get nowhere
	// cardMTU is the size of an echo that must pass before a stall counts. Shorter paths are the MTU's check's.
	cardMTU = 1200

	cardFile = "no-offload" // has cards.spoiled
)

// tcpResult is what probes of TCP have shown of the way to a node.
type tcpResult int

const (
	tcpUnknown tcpResult = iota // the node serves no probes, or the way loses other packets, too
	tcpWorks
	tcpSpoiled // it works only without this node's offloads
	tcpStalls  // it doesn't work, while echoes pass
)

// probeTCP tries TCP to nodes by their routers' addresses. A healthy way costs one connection.
func probeTCP(ctx context.Context, p streamProber, to []netip.Addr) (map[netip.Addr]tcpResult, error) {
	results := map[netip.Addr]tcpResult{}
	proofs, stalls := map[netip.Addr]int{}, map[netip.Addr]int{}
	// write probes the nodes that have no result yet, and tells of each write that has arrived.
	write := func(to []netip.Addr, offload bool, arrived func(a netip.Addr, resent bool)) error {
		to = slices.DeleteFunc(slices.Clone(to), func(a netip.Addr) bool { _, done := results[a]; return done })
		if len(to) == 0 {
			return nil
		}
		return p.Stream(ctx, to, offload, func(i int, resent bool, err error) {
			switch a := to[i]; {
			case err == nil:
				stalls[a] = 0
				arrived(a, resent)
			case !errors.Is(err, os.ErrDeadlineExceeded):
				results[a] = tcpUnknown
			default:
				if stalls[a]++; stalls[a] == cardStalls {
					results[a] = tcpStalls
				}
			}
		})
	}
	for range cardProofs + cardStalls {
		var lost []netip.Addr
		err := write(to, true, func(a netip.Addr, resent bool) {
			if resent {
				lost = append(lost, a)
			} else {
				results[a] = tcpWorks
			}
		})
		if err == nil {
			err = write(lost, false, func(a netip.Addr, resent bool) {
				if proofs[a]++; resent {
					results[a] = tcpUnknown
				} else if proofs[a] == cardProofs {
					results[a] = tcpSpoiled
				}
			})
		}
		if err != nil {
			return nil, err
		}
	}
	return results, nil
}

// cards has the last results of the probes of TCP.
type cards struct {
	probing chan struct{} // size 1: held by the probe that runs

	mu    sync.Mutex
	tried map[string]cardTry // by node ID
	// spoiled has the IDs of the nodes to which offloaded packets were lost. A card may spoil only some, as those that
	// leave a virtual machine's host. So only these nodes can show that it is mended.
	spoiled []string
}

type cardTry struct {
	result tcpResult
	next   time.Time
	pause  time.Duration
}

// due returns the nodes to try now, of those whose paths work. It forgets the results of all others.
func (c *cards) due(working []spec.Peer, now time.Time) (out []spec.Peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.tried, func(id string, _ cardTry) bool {
		return !slices.ContainsFunc(working, func(p spec.Peer) bool { return p.ID == id })
	})
	room := cardPeers - len(c.tried)
	for _, p := range working {
		if t, known := c.tried[p.ID]; known && !now.Before(t.next) || !known && slices.Contains(c.spoiled, p.ID) {
			out = append(out, p)
		} else if !known && room > 0 {
			out, room = append(out, p), room-1
		}
	}
	return out
}

// note takes results by node ID, and reports whether c.spoiled has changed. stays reports whether a node may answer again.
func (c *cards) note(results map[string]tcpResult, stays func(id string) bool, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	before, works := slices.Clone(c.spoiled), false
	for id, result := range results {
		t := cardTry{result: result, pause: cardPeriod}
		if last := c.tried[id]; result == tcpUnknown || result == tcpStalls {
			if t.pause = cardAgain; last.result == result && last.pause > 0 {
				t.pause = min(2*last.pause, cardPeriod)
			}
		}
		t.next = now.Add(t.pause)
		c.tried[id], works = t, works || result == tcpWorks
		if result == tcpSpoiled && !slices.Contains(c.spoiled, id) && len(c.spoiled) < cardPeers {
			c.spoiled = append(c.spoiled, id)
		}
	}
	c.spoiled = slices.DeleteFunc(c.spoiled, func(id string) bool { return results[id] == tcpWorks || works && !stays(id) })
	return !slices.Equal(before, c.spoiled)
}

// NoOffload reports whether this node has to finish the tunnel's packets itself, because its card spoils them.
func (w *Watcher) NoOffload() bool {
	w.cards.mu.Lock()
	defer w.cards.mu.Unlock()
	return len(w.cards.spoiled) > 0
}

// loadSpoiled returns what the last agent has found since the machine's boot.
func (w *Watcher) loadSpoiled() []string {
	if w.cfg.VolatileDir == "" {
		return nil
	}
	b, err := os.ReadFile(filepath.Join(w.cfg.VolatileDir, cardFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		w.cfg.Log.Warn("can't read whether the network card works; trying it again", "error", err)
	}
	return strings.Fields(string(b))
}

// spoiledChanged saves the new verdict, and has the data plane follow it.
func (w *Watcher) spoiledChanged(was bool) {
	w.cards.mu.Lock()
	ids := strings.Join(w.cards.spoiled, "\n")
	w.cards.mu.Unlock()
	if w.cfg.VolatileDir != "" {
		if err := durable.Replace(filepath.Join(w.cfg.VolatileDir, cardFile), []byte(ids)); err != nil {
			w.cfg.Log.Warn("can't save whether the network card works; the next agent tries it again", "error", err)
		}
	}
	if is := ids != ""; is && !was {
		w.cfg.Log.Warn("the network card spoils offloaded VXLAN packets; sending without offloads", "devices", strings.Join(w.devices(), ", "))
	} else if was && !is {
		w.cfg.Log.Info("offloaded VXLAN packets arrive again; using offloads")
	}
	w.cfg.Changed()
}

// working returns the nodes that answer echoes.
func (w *Watcher) working() []spec.Peer {
	v := w.cfg.View()
	if v == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(v.Peers), func(p spec.Peer) bool { return !w.paths.works(p.ID) })
}

// watchCards tries TCP to nodes when their paths begin to work, as after a join or a boot, and then now and again.
func (w *Watcher) watchCards(ctx context.Context) {
	for w.cfg.OpenProber != nil && sleep.Beat(ctx, pathBeat) {
		w.tryTCP(ctx, w.cards.due(w.working(), time.Now()))
	}
}

// tryTCP probes TCP to nodes, and notes the results. WireGuard finishes the packets that pass it, so they need no probe.
func (w *Watcher) tryTCP(ctx context.Context, peers []spec.Peer) {
	if len(peers) == 0 || w.cfg.OpenProber == nil {
		return
	}
	select {
	case w.cards.probing <- struct{}{}:
		defer func() { <-w.cards.probing }()
	case <-ctx.Done():
		return
	}
	results := map[string]tcpResult{}
	if w.encrypted() {
		for _, p := range peers {
			results[p.ID] = tcpWorks
		}
	} else if results = w.measureTCP(ctx, peers); ctx.Err() != nil {
		return
	}
	was, v := w.NoOffload(), w.cfg.View()
	if w.cards.note(results, func(id string) bool { _, ok := v.Peer(id); return ok }, time.Now()) {
		w.spoiledChanged(was)
	}
}

// measureTCP returns a result for each node, by its ID.
func (w *Watcher) measureTCP(ctx context.Context, peers []spec.Peer) map[string]tcpResult {
	var to []netip.Addr
	for _, p := range peers {
		to = append(to, spec.RouterAddr(p.Number))
	}
	var found map[netip.Addr]tcpResult
	conn, err := w.cfg.OpenProber(spec.OverlayNetns(w.cfg.Instance, spec.PathNetwork))
	if err == nil {
		if p, ok := conn.(streamProber); ok {
			found, err = probeTCP(ctx, p, to)
		}
		err = cmp.Or(err, conn.Close())
	}
	if err != nil {
		w.cfg.Log.Debug("can't probe TCP over VXLAN", "error", err)
	}
	echoes, _ := w.tryMTU(ctx, func(p spec.Peer) bool { return found[spec.RouterAddr(p.Number)] == tcpStalls })
	results := map[string]tcpResult{}
	for i, p := range peers {
		results[p.ID] = found[to[i]]
		if found[to[i]] == tcpStalls && !slices.ContainsFunc(echoes, func(e mtuPeer) bool { return e.router == to[i] && e.largest >= cardMTU }) {
			results[p.ID] = tcpUnknown
		}
	}
	return results
}
