// Package host implements plaintcp.Kernel:
//
//	network's namespace       hub                              host's namespace
//	fast path ─► plain ─► shoal_plain_out ─► shplain: shoal_plain_exit ─► card
//	     ▲─────────┘◄──────────┘ all that stays in the tunnel
//	fast path ◄─ plain ◄─ shoal_plain_in ◄── shplain ◄─ nftables ◄─────── card
//
// The card gets no eBPF program, because before Linux 6.6 that needs the operator's qdisc. A chain at the card's ingress
// forwards the packets of outer connections instead. Its table belongs to a socket, and the hub to open files. So the
// kernel removes all of this when the agent ends, even by kill -9.
package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// moduleRetry is the time after which a node that did without a hub tries again.
const moduleRetry = 5 * time.Minute

// Config configures a Kernel.
type Config struct {
	Instance string
	Host     string          // the node's network namespace; "": this process's
	Cards    func() []string // names the devices that send to other nodes
	Notices  *nl.Notices     // nil: each Observe reads the cards
}

// Kernel implements plaintcp.Kernel.
type Kernel struct {
	cfg       Config
	busy      chan plaintcp.Busy
	cards     cards
	v6        bool // the node's IP version
	obstacles obstacles
	detours   detours
	lacks     error // why the node last did without a hub
	lacksAt   time.Time
	hub       atomic.Pointer[hub] // nil: none
}

var _ plaintcp.Kernel = (*Kernel)(nil)

// New returns a Kernel that has changed nothing yet.
func New(cfg Config) *Kernel {
	return &Kernel{cfg: cfg, busy: make(chan plaintcp.Busy, plaintcp.MaxConns)}
}

// Close removes the hub. The Kernel can be used again.
func (k *Kernel) Close() error {
	if h := k.hub.Swap(nil); h != nil {
		return h.close()
	}
	return nil
}

// Busy implements plaintcp.Kernel.
func (k *Kernel) Busy() <-chan plaintcp.Busy { return k.busy }

// Observe implements plaintcp.Kernel.
func (k *Kernel) Observe(_ context.Context, want plaintcp.State) (have plaintcp.Observed, err error) {
	if want.At.IsValid() {
		if err := k.cards.update(k.cfg); err != nil {
			return have, err
		}
		have.Unfit, have.Slow, k.v6 = k.cards.unfit, k.cards.slow, want.At.Addr().Is6()
		if time.Since(k.lacksAt) < moduleRetry {
			have.Unfit = k.lacks.Error()
		}
		for _, c := range k.cards.list {
			have.Cards = append(have.Cards, c.name)
		}
		k.obstacles.follow(want.At, k.cards.list)
	}
	h := k.hub.Load()
	if h == nil {
		return have, nil
	}
	if err := h.observe(want, &have); err != nil {
		return have, err
	}
	if !slices.Equal(h.cards, k.cards.list) || h.v6 != k.v6 {
		have.Fault = "the node has other cards"
	}
	return have, nil
}

// Apply implements plaintcp.Kernel.
func (k *Kernel) Apply(_ context.Context, op reconcile.Op) (err error) {
	h := k.hub.Load()
	switch op := op.(type) {
	case plaintcp.Start:
		err = k.start()
	case plaintcp.Stop:
		err = k.Close()
	case plaintcp.Rest:
		err = h.rest()
	case plaintcp.Ask:
		err = h.ask(op.On)
	case plaintcp.Link:
		if err = h.link(op.Network); errors.Is(err, fs.ErrNotExist) {
			return nil // the network has just gone
		}
	case plaintcp.Unlink:
		err = h.unlink(op.ID)
	default:
		err = fmt.Errorf("unknown operation %T", op)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", op.Object(), err)
	}
	return nil
}

func (k *Kernel) start() error {
	if err := k.Close(); err != nil {
		return err
	}
	h := &hub{host: k.cfg.Host, cards: k.cards.list, v6: k.v6, busy: k.busy}
	if err := h.open(k.cfg.Instance); err == errNoModule || err == errTaken {
		k.lacks, k.lacksAt = err, time.Now() // that is no failure: such a node works as well as ever
		return h.close()
	} else if err != nil {
		return errors.Join(err, h.close())
	}
	k.hub.Store(h)
	return nil
}
