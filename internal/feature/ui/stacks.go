package ui

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/spec"
)

// stackRow has the names of a stack's objects. The live state has the state of its services.
type stackRow struct {
	Name    string              `json:"name"`
	Objects map[string][]string `json:"objects"` // by kind
}

// stacks answers with the stacks that match a search.
func (s *Server) stacks(w http.ResponseWriter, r *http.Request, _ *session) error {
	all, err := s.stackLists.get(s.ctx, "", s.readStacks)
	if err != nil {
		return err
	}
	out := matching(r, all.Rows, func(row *stackRow) []string {
		return append(slices.Concat(slices.Collect(maps.Values(row.Objects))...), row.Name)
	})
	out.Missing = all.Missing
	return reply(w, out)
}

func (s *Server) readStacks(ctx context.Context) (*listing[*stackRow], time.Duration, error) {
	c, out, by, objects := s.cfg.Client, &listing[*stackRow]{}, map[string]*stackRow{}, 0
	add := func(stack, kind, name string) {
		if objects++; stack == "" {
			return
		}
		if by[stack] == nil {
			by[stack] = &stackRow{stack, map[string][]string{}}
		}
		by[stack].Objects[kind] = append(by[stack].Objects[kind], name)
	}
	note := func(kind string, err error) {
		if err != nil {
			out.Missing = append(out.Missing, kind+": "+prose.Short(client.Message(err)))
		}
	}
	services, err := c.Services(ctx)
	if err != nil {
		return nil, 0, err
	}
	for _, v := range services {
		add(spec.StackOf(v.GetSpec().GetLabels()), "services", v.GetSpec().GetName())
	}
	networks, _, err := c.Networks(ctx)
	note("networks", err)
	for _, n := range networks {
		add(spec.StackOf(n.GetLabels()), "networks", n.GetName())
	}
	for _, kind := range []spec.BlobKind{spec.KindSecret, spec.KindConfig} {
		blobs, err := c.Blobs(ctx, kind) // without their data
		note(string(kind)+"s", err)
		for _, b := range blobs {
			add(spec.StackOf(b.GetLabels()), string(kind)+"s", b.GetName())
		}
	}
	volumes, err := s.copies.get(s.ctx, "", s.readCopies)
	note("volumes", err)
	for _, v := range volumes {
		add(v.Stack, "volumes", v.Name+" on "+v.NodeName)
	}
	for _, name := range slices.Sorted(maps.Keys(by)) {
		out.Rows = append(out.Rows, by[name])
	}
	return out, time.Duration(objects) * perObject, nil
}
