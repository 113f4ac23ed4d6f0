package client

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// Addresses returns the floating addresses that refs name, or all of them.
func (c *Client) Addresses(ctx context.Context, refs ...string) ([]*shoalv1.Address, error) {
	resp, err := c.Control.ListAddresses(ctx, &shoalv1.ListAddressesRequest{Refs: refs})
	return resp.GetAddresses(), err
}

// CreateAddress creates a floating address, with retries like CreateService.
func (c *Client) CreateAddress(ctx context.Context, a *shoalv1.Address) (*shoalv1.Address, error) {
	a.Id = spec.NewID()
	look := func(ctx context.Context) error {
		_, err := c.Addresses(ctx, a.GetId())
		return err
	}
	req := &shoalv1.CreateAddressRequest{Address: a}
	made, err := create(ctx, c, "address "+a.GetName(), "shoal address ls", req, c.Control.CreateAddress, look)
	return made.GetAddress(), err
}

// UpdateAddress changes the settings of a floating address with edit, and returns its ID. If another
// command is quicker, it calls edit again with the newer settings.
func (c *Client) UpdateAddress(ctx context.Context, ref string, edit func(*shoalv1.Address) error) (string, error) {
	for {
		found, err := c.Addresses(ctx, ref)
		if err != nil {
			return ref, err
		}
		a := found[0]
		ref, a.Status = a.GetId(), nil
		if err := edit(a); err != nil {
			return ref, err
		}
		req := &shoalv1.UpdateAddressRequest{Ref: ref, Version: a.GetVersion(), Address: a}
		_, _, err = sure(ctx, func(ctx context.Context) (*shoalv1.UpdateAddressResponse, error) {
			return c.Control.UpdateAddress(ctx, req)
		})
		if connect.CodeOf(err) != connect.CodeAborted || !sleep.For(ctx, addressRetry) {
			return ref, err
		}
	}
}

const (
	addressRetry = 50 * time.Millisecond
	// addressGrace is how long an address may seem stuck. Nodes need a moment to look at their links.
	addressGrace = 5 * time.Second
	// addressTimeout leaves time for a program that announces an address, and for the managers to notice a dead node.
	addressTimeout = 2 * time.Minute
)

// AwaitAddress waits until a floating address is where its settings want it, and returns it. If node has a name, that
// node must hold it. The error says what keeps the nodes from holding it.
func (c *Client) AwaitAddress(ctx context.Context, id, node string) (*shoalv1.Address, error) {
	w := c.Watch(&shoalv1.WatchRequest{Addresses: &shoalv1.ListAddressesRequest{Refs: []string{id}}})
	defer w.Close()
	w.bridges = true
	began := time.Now()
	for hopeful := began; ; {
		now, err := w.Next(ctx)
		if err != nil {
			return nil, err
		}
		found := now.Addresses.Addresses
		problem, stuck := addressProblem(found[0], node)
		if problem == "" {
			return found[0], nil
		}
		if !stuck {
			hopeful = time.Now()
		}
		command := time.Duration(found[0].GetCommandTimeoutMs()) * time.Millisecond
		if time.Since(hopeful) > addressGrace || time.Since(began) > addressTimeout+command {
			return nil, fmt.Errorf("address %s: %s", found[0].GetName(), problem)
		}
	}
}

// addressProblem returns what an address lacks to be settled, or "". stuck reports that no node is working on it.
func addressProblem(a *shoalv1.Address, node string) (problem string, stuck bool) {
	s := a.GetStatus()
	holders, spread := s.GetHolders(), a.GetAnnounce() == spec.AnnounceRoute
	misplaced := slices.IndexFunc(holders, func(n string) bool { return Obstacle(a, n) != "" })
	switch {
	case len(s.GetBehind()) > 0:
		return "these nodes haven't applied the change: " + strings.Join(s.GetBehind(), ", "), false
	case node != "" && Obstacle(a, node) != "":
		return fmt.Sprintf("node %s can't hold it: %s", node, Obstacle(a, node)), true
	case len(holders) == 0 && len(s.GetStandbys()) == 0:
		return "no node can hold it: " + Obstacles(a), true
	case len(holders) == 0:
		return "no node has taken it: " + Obstacles(a), false
	case misplaced >= 0:
		n := holders[misplaced]
		return fmt.Sprintf("node %s still holds it, though %s", n, Obstacle(a, n)), len(s.GetStandbys()) == 0
	case spread && len(s.GetStandbys()) > 0:
		return "these nodes haven't taken it: " + strings.Join(s.GetStandbys(), ", "), false
	case spread:
		return "", false
	case len(holders) > 1 || s.GetMoving():
		return "it is still moving from " + strings.Join(holders, " and "), false
	case node != "" && holders[0] != node:
		return fmt.Sprintf("node %s holds it, and not %s: run 'shoal doctor' on both", holders[0], node), true
	}
	return "", false
}

// Obstacle returns why the node of a name can't or may not hold an address, or "".
func Obstacle(a *shoalv1.Address, node string) string {
	for _, o := range a.GetStatus().GetObstacles() {
		if o.GetNode() == node {
			return o.GetWhy()
		}
	}
	return ""
}

// Obstacles returns in one line why nodes can't hold an address. It names one node for each of the first three reasons.
func Obstacles(a *shoalv1.Address) string {
	var reasons, out []string
	nodes := map[string][]string{}
	for _, o := range a.GetStatus().GetObstacles() {
		if nodes[o.GetWhy()] == nil {
			reasons = append(reasons, o.GetWhy())
		}
		nodes[o.GetWhy()] = append(nodes[o.GetWhy()], o.GetNode())
	}
	for _, why := range reasons[:min(len(reasons), 3)] {
		who := nodes[why][0]
		if more := len(nodes[why]) - 1; more > 0 {
			who += fmt.Sprintf(" and %d more", more)
		}
		out = append(out, who+": "+why)
	}
	if len(out) == 0 {
		return "run 'shoal doctor' on the nodes"
	}
	return strings.Join(out, "; ")
}
