package api

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/events"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
	"github.com/shoalnet/shoal/spec"
)

// reconnectAfter is the pause before a manager's events are asked for again: the leader changes, and a node can
// become a manager.
const reconnectAfter = 500 * time.Millisecond

// event is Docker's, with the fields that older clients read.
type event struct {
	Status string `json:"status,omitempty"`
	ID     string `json:"id,omitempty"`
	From   string `json:"from,omitempty"`
	events.Message
}

// events streams this node's events and, on a manager, those of the cluster.
func (s *Server) events(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "config", "container", "daemon", "event", "id", "image", "label", "network", "node",
		"plugin", "scope", "secret", "service", "type", "volume")
	since, sinceErr := unixTime(r.FormValue("since"))
	until, untilErr := unixTime(r.FormValue("until"))
	if err = cmp.Or(err, sinceErr, untilErr); err != nil {
		return err
	}
	if !until.IsZero() && since.After(until) {
		return status(http.StatusBadRequest, "`since` time cannot be after `until` time")
	}
	now := time.Now()
	var past []event
	if !since.IsZero() || !until.IsZero() {
		if past, err = s.pastEvents(r.Context(), since, slices.MinFunc([]time.Time{cmp.Or(until, now), now},
			time.Time.Compare)); err != nil {
			return err
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	var writing sync.Mutex
	send := func(e event) error {
		writing.Lock()
		defer writing.Unlock()
		if !selects(f, e) || s.readOnly && !discovers(e) {
			return nil
		}
		_, err := w.Write(compact(e))
		return cmp.Or(err, http.NewResponseController(w).Flush())
	}
	for _, e := range past {
		err = cmp.Or(err, send(e))
	}
	if err = cmp.Or(err, http.NewResponseController(w).Flush()); err != nil || !until.IsZero() && until.Before(now) {
		return err
	}
	return s.followEvents(r.Context(), now.Add(1), until, send)
}

// pastEvents returns the remembered events of a time, oldest first.
func (s *Server) pastEvents(ctx context.Context, since, until time.Time) (out []event, err error) {
	keep := func(e event) error { out = append(out, e); return nil }
	if err := s.readEvents(ctx, false, since, until, keep); err != nil {
		return nil, err
	}
	if m, err := s.info(ctx); err == nil && isManager(m) {
		ctx, cancel := context.WithTimeout(ctx, askTime)
		defer cancel()
		_ = s.readEvents(ctx, true, since, until, keep) // the node's own are worth having without a leader
	}
	slices.SortStableFunc(out, func(a, b event) int { return cmp.Compare(a.TimeNano, b.TimeNano) })
	return out, nil
}

// followEvents sends events as they happen. until may be zero.
func (s *Server) followEvents(ctx context.Context, since, until time.Time, send func(event) error) error {
	cluster, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for from := since; !s.readOnly; {
			if m, err := s.info(cluster); err == nil && isManager(m) {
				err := s.readEvents(cluster, true, from, until, func(e event) error {
					from = time.Unix(0, e.TimeNano+1)
					return send(e)
				})
				if err == nil {
					return
				}
			}
			if !sleep.For(cluster, reconnectAfter) {
				return
			}
		}
	})
	return s.readEvents(ctx, false, since, until, send)
}

// readEvents passes on this node's events, or those of the cluster. since and until may be zero.
func (s *Server) readEvents(ctx context.Context, cluster bool, since, until time.Time, send func(event) error) error {
	req := &shoalv1.EventsRequest{SinceMs: 1}
	if !since.IsZero() {
		req.SinceMs = max(since.UnixMilli(), 1)
	}
	if !until.IsZero() {
		req.UntilMs = max(until.UnixMilli(), 1)
	}
	open, convert := s.c.Node.LocalEvents, localEvent
	if cluster {
		open, convert = s.c.Control.Events, clusterEvent
	}
	stream, err := open(ctx, req)
	if err != nil {
		return s.c.Explain(err)
	}
	defer func() { _ = stream.Close() }()
	for stream.Receive() {
		e := convert(stream.Msg())
		if at := time.Unix(0, e.TimeNano); e.Action == "" || at.Before(since) || !until.IsZero() && at.After(until) {
			continue
		}
		if err := send(e); err != nil {
			return err
		}
	}
	return s.c.Explain(stream.Err())
}

func localEvent(e *shoalv1.Event) event {
	at := cmp.Or(e.GetAtNs(), e.GetAtMs()*int64(time.Millisecond))
	out := event{Message: events.Message{
		Type: events.Type(e.GetType()), Action: events.Action(e.GetAction()), Scope: "local",
		Time: at / int64(time.Second), TimeNano: at, Actor: events.Actor{ID: e.GetId(), Attributes: map[string]string{}},
	}}
	maps.Copy(out.Actor.Attributes, e.GetAttributes())
	if out.Type == events.NetworkEventType {
		out.Actor.ID = containers.ShownID(e.GetId())
	}
	if out.Type == events.ContainerEventType || out.Type == events.ImageEventType {
		out.Status, out.ID, out.From = e.GetAction(), e.GetId(), e.GetAttributes()["image"]
	}
	return out
}

// clusterEvent returns an event of the managers in Docker's words. It has no action if a swarm has no such event.
func clusterEvent(e *shoalv1.Event) event {
	out := localEvent(e)
	out.Scope, out.Actor.Attributes["name"] = "swarm", e.GetName()
	switch kind, action := e.GetType(), e.GetAction(); {
	case kind == "node" && action == "join":
		out.Action = events.ActionCreate
	case kind == "node" && slices.Contains([]string{spec.NodeReady, spec.NodeDown, spec.NodeUnknown}, action):
		out.Action, out.Actor.Attributes["state.new"] = events.ActionUpdate, action
	case !slices.Contains([]string{"node", "service", "network", "secret", "config"}, kind),
		!slices.Contains([]string{"create", "update", "remove"}, action),
		kind == "network" && e.GetAttributes()["driver"] == spec.DriverBridge: // which is one node's
		out.Action = ""
	}
	return out
}

// selects reports whether filters select an event. As in Docker, each of them applies to events of every type.
func selects(f filters, e event) bool {
	id, attrs := e.Actor.ID, e.Actor.Attributes
	for _, kind := range []string{
		"config", "container", "daemon", "network", "node", "plugin", "secret", "service", "volume",
	} {
		if !f.prefix(kind, id, attrs["name"]) {
			return false
		}
	}
	image := attrs["image"]
	if e.Type == events.ImageEventType {
		image = attrs["name"]
	}
	action := f.is
	if slices.ContainsFunc(f["event"], func(want string) bool {
		return want == "health_status" || want == "exec_create" || want == "exec_start" // these have more after a colon
	}) {
		action = f.prefix
	}
	return action("event", string(e.Action)) && f.is("type", string(e.Type)) && f.is("scope", e.Scope) &&
		f.prefix("id", id) && f.labels("label", attrs) && f.is("image", id, image, withoutTag(id), withoutTag(image))
}

// withoutTag returns an image's name as people type it, without its tag and digest.
func withoutTag(image string) string {
	if ref, err := reference.ParseNormalizedNamed(image); err == nil {
		return reference.FamiliarName(ref)
	}
	return image
}
