package nodeapi

import (
	"context"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// LocalEvents streams the node's journal.
func (a *Server) LocalEvents(ctx context.Context, req *shoalv1.EventsRequest, stream rpc.ServerStream[shoalv1.Event]) error {
	return a.cfg.Journal.Stream(ctx, req, stream.Send)
}

// RecordEvent adds to the node's journal what only the server of Docker's API knows.
func (a *Server) RecordEvent(_ context.Context, req *shoalv1.RecordEventRequest) (*shoalv1.RecordEventResponse, error) {
	e := req.GetEvent()
	if e.GetType() == "" || e.GetAction() == "" {
		return nil, apierr.Invalid("an event needs a type and an action")
	}
	var attrs []string
	for key, value := range e.GetAttributes() {
		attrs = append(attrs, key, value)
	}
	if e.GetType() != "container" || e.GetId() == "" || strings.HasPrefix(e.GetAction(), spec.RemotePrefix) {
		a.cfg.Journal.Record(e.GetType(), e.GetAction(), e.GetId(), attrs...)
	} else if a.cfg.Tasks != nil {
		if t, _, ok := a.cfg.Tasks.Find(e.GetId()); ok {
			a.cfg.Journal.Container(t, e.GetAction(), attrs...)
		}
	}
	return &shoalv1.RecordEventResponse{}, nil
}

// recordImages adds an event for each of some images. As in Docker, those of a registry are known by their name.
func (a *Server) recordImages(ctx context.Context, action string, names ...string) {
	for _, name := range names {
		i, _, err := a.cfg.Images.InspectImage(ctx, name)
		switch {
		case err != nil:
		case action == "pull" || action == "push":
			a.cfg.Journal.Record("image", action, i.Name, "name", i.Name)
		case action == "tag":
			a.cfg.Journal.Record("image", action, i.Digest, "name", i.Name)
		default:
			a.cfg.Journal.Record("image", action, i.Digest, "name", i.Digest)
		}
	}
}

// recordRemoval adds the events of removed references. before are the images of before the removal.
func (a *Server) recordRemoval(before []runtime.Image, gone []string, stays bool) {
	digests, left := map[string]string{}, map[string]int{}
	for _, i := range before {
		digests[i.Ref] = i.Digest
		left[i.Digest]++
	}
	for _, ref := range gone {
		if d := digests[ref]; d != "" {
			a.cfg.Journal.Record("image", "untag", d, "name", d)
			if left[d]--; left[d] == 0 && !stays {
				a.cfg.Journal.Record("image", "delete", d, "name", d)
			}
		}
	}
}
