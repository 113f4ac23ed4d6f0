package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// The name of a container that was made at Docker's socket belongs to its node, so several nodes can have one name.

// ErrNamesakes means that containers of several nodes have a name.
var ErrNamesakes = errors.New("several nodes have a container with this name")

// namesakes returns the tasks that have a name and aren't being removed.
func namesakes(all []*shoalv1.Task, name string) (out []*shoalv1.Task) {
	for _, t := range all {
		if t.GetId() == name {
			return nil
		}
		if t.GetName() == name && t.GetDesired() != spec.DesiredRemove {
			out = append(out, t)
		}
	}
	return out
}

// ownFirst returns only the task of the agent's node, if that is one of several with a name. Otherwise it returns all.
func (c *Client) ownFirst(ctx context.Context, all []*shoalv1.Task, name string) ([]*shoalv1.Task, error) {
	same := namesakes(all, name)
	if len(same) < 2 {
		return all, nil
	}
	info, err := c.Local.Info(ctx, &shoalv1.InfoRequest{})
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(same, func(t *shoalv1.Task) bool { return t.GetNode() == info.GetNode().GetId() }); i >= 0 {
		return same[i : i+1], nil
	}
	return all, nil
}

// withoutNamesakes returns only the task that a name means, if several have it. Otherwise it returns all.
func withoutNamesakes(all []*shoalv1.Task, name string) ([]*shoalv1.Task, error) {
	same := namesakes(all, name)
	if !slices.ContainsFunc(same, func(t *shoalv1.Task) bool { return t.GetNode() != same[0].GetNode() }) {
		return all, nil
	}
	rank := func(t *shoalv1.Task) int { return spec.NameRank(t.GetDocker() != "", t.GetByWorker()) }
	highest := rank(slices.MaxFunc(same, func(a, b *shoalv1.Task) int { return rank(a) - rank(b) }))
	if same = slices.DeleteFunc(same, func(t *shoalv1.Task) bool { return rank(t) < highest }); len(same) == 1 {
		return same, nil
	}
	var ids []string
	for _, t := range same {
		ids = append(ids, t.GetId())
	}
	return nil, fmt.Errorf("%s: %w: use an ID (%s), which 'shoal ps -a' lists with its node", name, ErrNamesakes, spec.Few(ids))
}
