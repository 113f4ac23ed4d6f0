package onnode

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/floating/election"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/plane/announce"
)

const (
	observeEvery = time.Second      // without a notice of the kernel
	faultTime    = 10 * time.Second // until a node tries again to add an address that its kernel has refused
	// lingerDevice keeps an address whose route is withdrawn, for the packets that routers still send.
	lingerDevice = "lo"
)

// kernel is what the Keeper has last read.
type kernel struct {
	announce.State
	err            error
	observed, read time.Time            // the last try, and the last success
	applied        []announce.Placement // wanted when the State was last compared; nil: it wasn't yet
	stuck          error                // of the last removal
}

// fault is an error that keeps a node from holding an address for a while.
type fault struct {
	err error
	at  time.Time
}

func (f fault) current(now time.Time) error {
	if now.Sub(f.at) < faultTime {
		return f.err
	}
	return nil
}

func (s *kernel) has(a *address) bool {
	for _, ip := range a.Addrs {
		if _, ok := s.Placed[announce.Placement{Addr: ip, Device: a.device}]; !ok {
			return false
		}
	}
	return true
}

// watch has the kernel read again after each of its notices.
func (k *Keeper) watch(ctx context.Context) {
	for k.cfg.Kernel != nil && ctx.Err() == nil {
		err := k.cfg.Kernel.Watch(ctx, func() {
			k.changed.Store(true)
			wake.Up(k.wake)
		})
		if err != nil {
			k.cfg.Log.Warn("can't watch the devices of floating addresses; reading them every second", "error", err)
			sleep.For(ctx, time.Minute)
		}
	}
}

// observe reads the kernel if it may have changed, and reports whether it did.
func (k *Keeper) observe(now time.Time) bool {
	if !k.changed.Swap(false) && now.Sub(k.kernel.observed) < observeEvery {
		return false
	}
	if k.kernel.observed = now; k.cfg.Kernel == nil {
		k.kernel.err = errors.New("its agent doesn't manage addresses")
		return true
	}
	state, err := k.cfg.Kernel.Observe()
	if err == nil {
		k.kernel.State, k.kernel.applied, k.kernel.read = state, nil, now
	}
	// A dump fails while devices come and go quickly. That is no reason to give an address up.
	if k.kernel.err = nil; now.Sub(k.kernel.read) > election.Lease/2 {
		k.kernel.err = err
	}
	k.findRouters()
	return true
}

// place gives the kernel the addresses that the elections have left to this node, and no others.
func (k *Keeper) place(now time.Time) {
	want := []announce.Placement{}
	for _, s := range k.inputs.assigned.Addresses {
		a := k.addresses[s.ID]
		device := a.device
		if a.out.Linger && a.mode == election.Route {
			device = lingerDevice
		}
		for _, ip := range a.Addrs {
			if (a.out.Have || a.out.Linger) && !k.kernel.taken(ip, device) {
				want = append(want, announce.Placement{Addr: ip, Device: device})
			}
		}
	}
	if k.kernel.Placed == nil || k.kernel.applied != nil && slices.Equal(want, k.kernel.applied) {
		return
	}
	k.kernel.applied, k.kernel.stuck = want, nil
	var device error
	for _, op := range announce.Diff(want, k.kernel.State, election.Lease) {
		err := k.cfg.Kernel.Apply(op)
		switch op.Action {
		case announce.AddDevice:
			device = err
		case announce.Put:
			k.put(op, errors.Join(device, err), now)
		default:
			if k.kernel.stuck = errors.Join(k.kernel.stuck, err); err == nil {
				delete(k.kernel.Placed, op.Placement)
			}
		}
		if err == nil {
			k.changed.Store(true)
		}
	}
	for _, a := range k.addresses {
		a.in.Present = k.kernel.has(a)
	}
}

// put takes the result of adding an address.
func (k *Keeper) put(op announce.Op, err error, now time.Time) {
	a := k.addresses[(*k.wanted.Load())[op.Addr]]
	if err != nil {
		k.cfg.Log.Warn("can't take a floating address", "address", a.Name, "error", err)
		a.fault = fault{err, now}
		k.changed.Store(true)
		return
	}
	if _, had := k.kernel.Placed[op.Placement]; !had && a.election.Stage() == election.Holding {
		a.election.Restored()
	}
	k.kernel.Placed[op.Placement] = op.Lifetime
}

// taken reports whether another program has put an address on a device.
func (s *kernel) taken(ip netip.Addr, device string) bool {
	d, _ := s.Device(device)
	return slices.ContainsFunc(d.Addrs, func(p netip.Prefix) bool { return p.Addr() == ip })
}
