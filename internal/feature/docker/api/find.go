package api

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
	"github.com/shoalnet/shoal/spec"
)

// A container's node answers for it, so a worker can, and so does a manager without its quorum. A call that changes
// a container returns when that node shows the change.

// Bounds of waiting.
const (
	askTime    = 3 * time.Second  // for another node, or for managers that an answer can do without
	settleTime = 10 * time.Second // for the managers to know what a node has done
	showTime   = 30 * time.Second // for a node to know what the managers have stored
	firstLook  = 2 * time.Millisecond
	lookEvery  = 40 * time.Millisecond
)

// containersOf asks a node for its containers; "" is this node. ref is as in shoalv1.LocalTasksRequest.
func containersOf(ctx context.Context, c *client.Client, node, ref string) ([]containers.Container, error) {
	resp, err := c.Node.LocalTasks(rpc.OnNode(ctx, node), &shoalv1.LocalTasksRequest{Ref: ref})
	if err != nil {
		return nil, err
	}
	return containers.Of(resp), nil
}

// here returns this node's containers, newest first, and their networks.
func (s *Server) here(ctx context.Context, size bool) ([]containers.Container, docker.Networks, error) {
	resp, err := s.c.Node.LocalTasks(ctx, &shoalv1.LocalTasksRequest{Size: size})
	if err != nil {
		return nil, nil, err
	}
	all := containers.Of(resp)
	return all, s.networksOf(ctx, docker.NetworksOf(resp.GetNetworks()), all...), nil
}

// networksOf adds to nets the missing networks of some containers, as far as the managers answer.
func (s *Server) networksOf(ctx context.Context, nets docker.Networks, all ...containers.Container) docker.Networks {
	unknown := func(a *shoalv1.Attachment) bool { return nets[a.GetNetwork()] == nil }
	if !slices.ContainsFunc(all, func(c containers.Container) bool {
		return slices.ContainsFunc(c.GetAttachments(), unknown)
	}) {
		return nets
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	var list []*shoalv1.Network
	if m, err := s.info(ctx); err == nil && controls(m) {
		list, _, _ = s.c.Networks(ctx)
	} else if err == nil {
		req := &shoalv1.ListAttachableRequest{Node: m.GetNode().GetId()}
		if resp, err := s.c.Control.ListAttachable(ctx, req); err == nil {
			list = resp.GetNetworks()
		}
	}
	for _, n := range list {
		nets[n.GetId()] = n
	}
	return nets
}

// container finds a container as Docker's users name them. A manager finds those of other nodes, too.
func (s *Server) container(ctx context.Context, ref string) (containers.Container, error) {
	ref = strings.TrimPrefix(ref, "/")
	c, err := s.find(ctx, spec.ShortID(ref))
	if own, ok := errors.AsType[*statusError](err); ok {
		return c, own
	}
	return c, absent(err, "No such container: %s", ref)
}

func (s *Server) find(ctx context.Context, ref string) (none containers.Container, _ error) {
	if ref == "" {
		return none, client.ErrNotFound
	}
	own, err := containersOf(ctx, s.c, "", ref)
	if c, ok := containers.Exactly(own, ref); ok || err != nil {
		return c, err
	}
	m, err := s.info(ctx)
	if err != nil {
		return none, err
	}
	if !isManager(m) {
		return containers.Pick(own, ref)
	}
	c, err := s.engineOf(m).remote(ctx, ref)
	if errors.Is(err, client.ErrNotFound) || client.IsRetryable(err) {
		if c, other := containers.Pick(own, ref); other == nil {
			return c, nil
		}
	}
	return c, err
}

// errGone is the end of a wait for a container that no longer exists.
var errGone = status(http.StatusNotFound, "the container was removed")

// again returns a container as it is now, or errGone. The managers answer for a node that doesn't.
func (s *Server) again(ctx context.Context, c containers.Container) (containers.Container, error) {
	asking, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	all, err := containersOf(asking, s.c, c.GetNode(), c.GetId())
	if now, ok := containers.Exactly(all, c.GetId()); ok {
		return now, nil
	}
	if err == nil && c.GetNode() != "" {
		return c, errGone
	}
	records, err := s.c.Tasks(ctx, &shoalv1.ListTasksRequest{Refs: []string{c.GetId()}, All: true})
	switch {
	case len(records) == 1:
		return containers.OfRecord(records[0]), nil
	case connect.CodeOf(err) == connect.CodeNotFound:
		return c, errGone
	case ctx.Err() != nil:
		return c, ctx.Err()
	}
	return c, nil // nobody answers now
}

// await looks at a container until done is true of it. It returns errGone if the container is removed first.
func (s *Server) await(
	ctx context.Context, c containers.Container, done func(containers.Container) bool,
) (_ containers.Container, err error) {
	for pause := firstLook; ; pause = min(2*pause, lookEvery) {
		if c, err = s.again(ctx, c); err != nil || done(c) {
			return c, err
		}
		if !sleep.For(ctx, pause) {
			return c, ctx.Err()
		}
	}
}

// shows waits until a container's node shows a change that the managers have stored.
func (s *Server) shows(ctx context.Context, c containers.Container, is func(containers.Container) bool) error {
	bounded, cancel := context.WithTimeout(ctx, showTime)
	defer cancel()
	if _, err := s.await(bounded, c, is); bounded.Err() == nil || ctx.Err() != nil {
		return ignoreGone(err)
	}
	return status(http.StatusServiceUnavailable, "container %s: %v", c.GetName(), client.ErrUnconfirmed)
}

// settle waits for a moment until the ports and addresses of a container that has ended are free for others.
func (s *Server) settle(ctx context.Context, c containers.Container) {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	_, _ = s.await(ctx, c, func(now containers.Container) bool {
		return now.Life.GetSettled() || now.Active() || now.GetRun() > c.GetRun()
	})
}

func ignoreGone(err error) error {
	if errors.Is(err, errGone) {
		return nil
	}
	return err
}

// record adds an event of a container to its node's events. attrs are keys and values.
func (s *Server) record(ctx context.Context, c containers.Container, action string, attrs ...string) {
	s.recordOn(ctx, c.GetNode(), "container", action, c.GetId(), attrs...)
}

func (s *Server) recordPrune(ctx context.Context, kind string, reclaimed uint64) {
	s.recordOn(ctx, "", kind, "prune", "", "reclaimed", strconv.FormatUint(reclaimed, 10))
}

func (s *Server) recordOn(ctx context.Context, node, kind, action, id string, attrs ...string) {
	e := &shoalv1.Event{Type: kind, Action: action, Id: id, Attributes: map[string]string{}}
	for pair := range slices.Chunk(attrs, 2) {
		e.Attributes[pair[0]] = strings.ToValidUTF8(pair[1], "?")
	}
	e.Action = strings.ToValidUTF8(action, "?")
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), askTime)
	defer cancel()
	if _, err := s.c.Node.RecordEvent(rpc.OnNode(ctx, node), &shoalv1.RecordEventRequest{Event: e}); err != nil {
		s.log.Debug("Docker's API: can't record an event", "action", action, "error", err)
	}
}

func notRunning(c containers.Container) error {
	return status(http.StatusConflict, "Container %s is not running", c.GetId())
}
