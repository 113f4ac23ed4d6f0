package api

import (
	"context"
	"errors"
	"net/http"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
	"github.com/shoalnet/shoal/spec"
)

// Unlike Docker, a manager finds the containers of other nodes, but only by a full ID or the name of a replica. Scripts mean
// their own node's container by any other name. A change of another node's container leaves events.

// remote asks the managers for a container that this node hasn't by exactly that name or ID.
func (e engine) remote(ctx context.Context, ref string) (none containers.Container, _ error) {
	t, err := e.Task(ctx, ref)
	if errors.Is(err, client.ErrNamesakes) { // a script for all nodes goes on, as in Docker
		return none, status(http.StatusNotFound, "No such container: %s: several other nodes have one: use its ID", ref)
	}
	if err != nil {
		return none, err
	}
	elsewhere := t.GetNode() != e.id()
	target, changes := ctx.Value(targetKey{}).(*containers.Container)
	if elsewhere && !reachesOtherNodes(ref, t, changes) && !e.readOnly {
		return none, client.ErrNotFound
	}
	c := containers.OfRecord(t)
	if t.GetNode() != "" {
		asking, cancel := context.WithTimeout(ctx, askTime)
		defer cancel()
		theirs, _ := containersOf(asking, e.Client, t.GetNode(), t.GetId())
		if now, ok := containers.Exactly(theirs, t.GetId()); ok {
			c = now
		}
	}
	if changes && elsewhere && t.GetNode() != "" {
		*target = c
	}
	return c, nil
}

// reachesOtherNodes reports whether a reference may mean a task of another node. A replica's short name, like web.1, is
// enough for a call that doesn't change the container.
func reachesOtherNodes(ref string, t *shoalv1.Task, changes bool) bool {
	if t.GetService() == "" || t.GetId() == ref {
		return t.GetId() == ref
	}
	short := strings.Contains(ref, ".") && strings.HasPrefix(t.GetName(), ref+".")
	return t.GetName() == ref || short && !changes
}

// targetKey is where the context of a call that changes a container has that container, if it is another node's.
type targetKey struct{}

// changing records a call that changes another node's container, unless the call is refused or has nothing to do.
func (s *Server) changing(action string, h handler) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		var target containers.Container
		t := &tracked{ResponseWriter: w}
		err := h(t, r.WithContext(context.WithValue(r.Context(), targetKey{}, &target)))
		open := err != nil && (r.Context().Err() != nil || isStatus(err, http.StatusServiceUnavailable))
		if target.Task != nil && (err == nil && t.code != http.StatusNotModified || open) {
			s.recordRemote(r.Context(), target, action)
		}
		return err
	}
}

// recordRemote adds an event that names both nodes to the events of each, and to the cluster's.
func (s *Server) recordRemote(ctx context.Context, c containers.Container, action string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), askTime)
	defer cancel()
	m, _ := s.info(ctx)
	_, names, _ := s.c.Nodes(ctx, c.GetNode()) // else the ID stands for the node
	change := &shoalv1.RemoteChange{
		Task: c.GetId(), Name: c.GetName(), Action: action, Node: names.Of(c.GetNode()), From: m.GetNode().GetName(),
		Replica: c.GetService() != "",
	}
	s.log.Info("Docker's API: changed a container of another node", "action", action, "container", c.GetName(), "on", change.GetNode())
	if _, err := s.c.Control.NoteRemoteChange(ctx, &shoalv1.NoteRemoteChangeRequest{Change: change}); err != nil {
		s.log.Debug("Docker's API: can't record an event", "action", action, "error", err)
	}
	for _, node := range []string{"", c.GetNode()} {
		s.recordOn(ctx, node, "container", spec.RemotePrefix+action, c.GetId(), "name", c.GetName(), "node", change.GetNode(), "from", change.GetFrom())
	}
}
