// Package onleader answers the calls about floating addresses, and knows which nodes hold them.
package onleader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/eventlog"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Addresses answers the calls about floating addresses.
type Addresses struct {
	h        *leader.Host
	events   *eventlog.Log
	holdings holdings
}

var _ interface {
	leader.Beginner
	leader.Hearer
} = (*Addresses)(nil)

// New returns Addresses that add each change of a holder to events.
func New(h *leader.Host, events *eventlog.Log) *Addresses { return &Addresses{h: h, events: events} }

// Begin forgets the holders.
func (s *Addresses) Begin(uint64) { s.holdings.forget() }

// releaseTimeout bounds the wait for the holders of a removed address.
const releaseTimeout = 20 * time.Second

// standbyWait bounds the wait for its other nodes. One of them may have taken the address since its last report.
const standbyWait = time.Second

func (s *Addresses) changeAddress(ctx context.Context, c state.ChangeAddress) (*shoalv1.Address, error) {
	res, err := s.h.Propose(ctx, state.Command{ChangeAddress: &c})
	if err != nil {
		return nil, err
	}
	return api.Address(*res.Address), nil
}

// CreateAddress creates a floating address.
func (s *Addresses) CreateAddress(ctx context.Context, req *shoalv1.CreateAddressRequest) (*shoalv1.CreateAddressResponse, error) {
	a, err := api.ToAddress(req.GetAddress())
	if err != nil {
		return nil, leader.Invalid(err)
	}
	a.ID, a.Created = leader.RequestID(a.ID, rpc.Incoming(ctx)), time.Now().UnixMilli()
	res, err := s.h.Propose(ctx, state.Command{ChangeAddress: &state.ChangeAddress{Create: &a}})
	if err := s.h.UnlessMade(err, func(st *state.State) bool {
		v, err := st.Address(a.ID)
		res.Address = &v
		return err == nil && v.ID == a.ID && v.Name == a.Name
	}); err != nil {
		return nil, err
	}
	return &shoalv1.CreateAddressResponse{Address: api.Address(*res.Address)}, nil
}

// UpdateAddress replaces the settings of a floating address.
func (s *Addresses) UpdateAddress(ctx context.Context, req *shoalv1.UpdateAddressRequest) (*shoalv1.UpdateAddressResponse, error) {
	if req.GetAddress() == nil {
		return nil, leader.Invalid(errors.New("update of an address: no settings are given"))
	}
	a, err := api.ToAddress(req.GetAddress())
	if err != nil {
		return nil, leader.Invalid(err)
	}
	now, err := s.changeAddress(ctx, state.ChangeAddress{Ref: req.GetRef(), Version: req.GetVersion(), Update: &a})
	return &shoalv1.UpdateAddressResponse{Address: now}, err
}

// MoveAddress asks a node to take a floating address over.
func (s *Addresses) MoveAddress(ctx context.Context, req *shoalv1.MoveAddressRequest) (*shoalv1.MoveAddressResponse, error) {
	now, err := s.changeAddress(ctx, state.ChangeAddress{Ref: req.GetRef(), MoveTo: req.GetNode()})
	return &shoalv1.MoveAddressResponse{Address: now}, err
}

// RemoveAddress removes a floating address, and waits until its holders have released it.
func (s *Addresses) RemoveAddress(ctx context.Context, req *shoalv1.RemoveAddressRequest) (*shoalv1.RemoveAddressResponse, error) {
	a, err := s.changeAddress(ctx, state.ChangeAddress{Ref: req.GetRef(), Remove: true})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	begun := time.Now()
	holder := func() string { return s.stillHolds(a.GetId(), time.Since(begun) < standbyWait) }
	for node := holder(); node != "" && s.h.Leads(); node = holder() {
		if !sleep.For(ctx, 20*time.Millisecond) {
			return nil, connect.NewError(connect.CodeDeadlineExceeded, fmt.Errorf(
				"address %s was removed, but node %s still has it: run 'shoal doctor' there", a.GetName(), node))
		}
	}
	return &shoalv1.RemoveAddressResponse{}, nil
}

// stillHolds returns the name of a ready node that last reported holding an address, or "". With standbys, any report
// of the address counts.
func (s *Addresses) stillHolds(address string, standbys bool) (name string) {
	reports := s.holdings.of(address)
	s.h.Read(func(st *state.State) {
		for id, r := range reports {
			if n, ok := st.NodeByID(id); ok && (standbys || r.GetHeld()) && n.Status == spec.NodeReady {
				name = n.Name
			}
		}
	})
	return name
}

// ListAddresses returns floating addresses with what the nodes have reported of them.
func (s *Addresses) ListAddresses(ctx context.Context, req *shoalv1.ListAddressesRequest) (*shoalv1.ListAddressesResponse, error) {
	if err := s.h.Reports.Await(ctx, leader.Subjects{}); err != nil {
		return nil, err
	}
	return leader.ReadList(s.h, req, s.List)
}

// List is ListAddresses for a state.
func (s *Addresses) List(st *state.State, req *shoalv1.ListAddressesRequest) (*shoalv1.ListAddressesResponse, error) {
	resp := &shoalv1.ListAddressesResponse{}
	list, err := leader.Pick(req.GetRefs(), func() []spec.Address {
		return slices.SortedFunc(slices.Values(st.Addresses()), func(a, b spec.Address) int {
			return cmp.Compare(a.Name, b.Name)
		})
	}, st.Address)
	if len(list) == 0 {
		return resp, err
	}
	nodes, users := st.Nodes(), st.AddressUsers()
	for _, a := range list {
		w := api.Address(a)
		w.Status = addressStatus(a, nodes, s.holdings.of(a.ID), func(node string) bool {
			return s.h.Reports.Applied(node) >= a.Version
		})
		w.Status.Services = users[a.Name]
		resp.Addresses = append(resp.Addresses, w)
	}
	return resp, nil
}
