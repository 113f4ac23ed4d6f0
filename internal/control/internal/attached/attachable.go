package attached

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// This file answers what a node reads about attached containers. attach.go has the changes.

const (
	// How long a list waits for a change. A call for a task soon makes room for the next.
	awaitTask     = 500 * time.Millisecond
	awaitNetworks = 20 * time.Second
	// awaitShare: a waiting list takes one part in so many of a processor at most.
	awaitShare = 100
)

// readUntil calls look after each change of the state, until it returns true or the time is over.
func (s *Containers) readUntil(ctx context.Context, limit time.Duration, look func(*state.State) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		changed, done := s.h.Changed(), false
		var took time.Duration
		var failed error
		err := s.h.Answer(func(st *state.State) error {
			began := time.Now()
			done, failed = look(st)
			took = time.Since(began)
			return nil
		})
		err = cmp.Or(err, leader.AsError(failed))
		if err != nil || done || !sleep.For(ctx, min(awaitShare*took, awaitTask)) {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// ListAttachable lists the networks to which a node may attach containers.
func (s *Containers) ListAttachable(ctx context.Context, r *shoalv1.ListAttachableRequest) (*shoalv1.ListAttachableResponse, error) {
	resp := &shoalv1.ListAttachableResponse{}
	var nets []spec.Network
	err := s.readUntil(ctx, awaitNetworks, func(st *state.State) (bool, error) {
		if r.GetRef() != "" {
			n, err := ownerOf(st, r.GetNode()).attachable(r.GetRef())
			nets = []spec.Network{n}
			return true, err
		}
		nets = nets[:0]
		var ids []byte
		for _, n := range st.Networks() {
			if _, err := ownerOf(st, r.GetNode()).attachable(n.ID); err == nil {
				nets, ids = append(nets, n), append(ids, n.ID...)
			}
		}
		resp.Version = spec.DerivedID(string(ids))
		return resp.GetVersion() != r.GetSeen(), nil
	})
	if err != nil {
		return nil, err
	}
	for _, n := range nets {
		n.Labels = nil // attaching doesn't need them
		resp.Networks = append(resp.Networks, api.Network(n))
	}
	return resp, nil
}

// ListAttached lists a node's attached containers.
func (s *Containers) ListAttached(ctx context.Context, r *shoalv1.ListAttachedRequest) (*shoalv1.ListAttachedResponse, error) {
	if err := s.pending.await(ctx, pendingKey{r.GetNode(), r.GetOwner().GetId()}); err != nil {
		return nil, leader.Error(err)
	}
	resp := &shoalv1.ListAttachedResponse{}
	var tasks []spec.Task
	err := s.readUntil(ctx, awaitTask, func(st *state.State) (bool, error) {
		if r.GetTask() == "" {
			tasks, _ = st.AttachedTasks(r.GetNode(), toOwner(r.GetOwner()))
			return true, nil
		}
		tasks = nil
		if t, err := st.AttachedTask(r.GetNode(), r.GetTask()); err == nil {
			tasks = []spec.Task{t}
		}
		return len(tasks) == 0 || tasks[0].Version != r.GetSeen(), nil
	})
	if err != nil {
		return nil, err
	}
	for _, t := range tasks {
		resp.Tasks = append(resp.Tasks, api.Task(t))
	}
	return resp, nil
}

func toOwner(o *shoalv1.Owner) spec.Owner {
	return spec.Owner{Kind: o.GetKind(), ID: o.GetId(), Netns: o.GetNetns()}
}

// OfferAddress names a free address, for Docker, which needs one before it names the container.
// Offers go down the subnet, so that two nodes get different ones. Allocation goes up.
func (s *Containers) OfferAddress(_ context.Context, r *shoalv1.OfferAddressRequest) (*shoalv1.OfferAddressResponse, error) {
	resp := &shoalv1.OfferAddressResponse{}
	subnet, err := netip.ParsePrefix(r.GetSubnet())
	if err != nil {
		return nil, leader.Invalid(fmt.Errorf("subnet: %w", err))
	}
	err = s.judge(r.GetNode(), func(o owner) error {
		n, err := o.attachable(r.GetNetwork())
		if err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		addr, err := o.st.FreeAddress(n.ID, subnet, s.offered[subnet])
		if addr.IsValid() {
			if s.offered == nil {
				s.offered = map[netip.Prefix]netip.Addr{}
			}
			s.offered[subnet], resp.Addr = addr, addr.String()
		}
		return err
	})
	return resp, err
}
