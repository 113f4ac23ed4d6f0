package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/runner"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/rpcerr"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// A node's own containers belong to no service, so no other node has their files. They go when the node leaves its cluster,
// or when a restored cluster has no record of them. This file asks first, or saves their data if nobody can be asked.

// keeper guards the data of a node's own containers.
type keeper struct {
	runtime runtime.Runtime
	volumes *volume.Store // may be nil
	tasks   *runner.Tasks // may be nil
	log     *slog.Logger
}

func (a *Agent) keeper() keeper {
	k := keeper{runtime: a.cfg.Runtime, volumes: a.cfg.Volumes, log: a.log}
	if m := a.current(); m != nil {
		k.tasks = m.tasks
	}
	return k
}

// ownContainers returns the containers of this node that are meant to outlast their program, by name.
func (k keeper) ownContainers(ctx context.Context) (own []spec.Task, err error) {
	all, err := k.runtime.List(ctx)
	for _, st := range all {
		t, ok := runner.TaskOf(st)
		if k.tasks != nil {
			if now, _, found := k.tasks.Find(st.ID); found {
				t = now
			}
		}
		passing := t.Service != "" || t.Spec.AutoRemove || t.Desired == spec.DesiredRemove
		if ok && !passing && t.Spec.Image != "" {
			own = append(own, t)
		}
	}
	slices.SortFunc(own, func(x, y spec.Task) int { return strings.Compare(x.Name, y.Name) })
	return own, err
}

// refuseForContainers returns the error of a leave that would delete containers, or nil.
func (k keeper) refuseForContainers(ctx context.Context) error {
	own, err := k.ownContainers(ctx)
	if err != nil {
		return apierr.Precondition("can't list the containers that leaving would delete: %w: try again, or run 'shoal leave --force'", err)
	}
	if len(own) == 0 {
		return nil
	}
	var names []string
	for _, t := range own {
		names = append(names, t.Name)
	}
	why := "leaving deletes this node's own containers, with their files: " + spec.Few(names)
	text := fmt.Errorf("%s: remove them first, or run 'shoal leave --force'", why)
	return rpcerr.New(connect.CodeFailedPrecondition, cause.Wrap(cause.New(cause.HasContainers, cause.Detail, why), text))
}

// keepVolumes has the anonymous volumes of the node's own containers outlast them, and returns these containers. It leaves
// out the tasks that stay.
func (k keeper) keepVolumes(ctx context.Context, stay ...spec.Task) []spec.Task {
	own, err := k.ownContainers(ctx)
	own = slices.DeleteFunc(own, func(t spec.Task) bool {
		return slices.ContainsFunc(stay, func(o spec.Task) bool { return o.ID == t.ID })
	})
	if store := k.volumes; store != nil && len(own) > 0 {
		all, unlisted := store.List()
		err = errors.Join(err, unlisted)
		for _, v := range all {
			if slices.ContainsFunc(own, func(t spec.Task) bool { return t.ID == v.Task }) {
				err = errors.Join(err, store.Keep(v.Name))
			}
		}
	}
	if err != nil {
		k.log.Error("can't keep the anonymous volumes of this node's containers", "error", err)
	}
	return own
}

// saveTime bounds how long the files of one container are copied.
const saveTime = 10 * time.Minute

// saveFiles makes an image of each container that has changed its files, and returns the IDs of those for which that has
// failed.
func (k keeper) saveFiles(ctx context.Context, containers []spec.Task) (unsaved []string) {
	committer, ok := k.runtime.(runtime.Committer)
	if !ok {
		return nil
	}
	for _, t := range containers {
		image := "shoal-saved/" + strings.ToLower(t.ID) + ":" + t.Name[:min(len(t.Name), maxTag)]
		ctx, cancel := context.WithTimeout(ctx, saveTime)
		changes, err := committer.Changes(ctx, t.ID)
		if err == nil && len(changes) > 0 {
			_, err = committer.Commit(ctx, t.ID, runtime.CommitSpec{Image: image, Comment: "the files of container " + t.Name})
		}
		cancel()
		switch {
		case err != nil && !errors.Is(err, runtime.ErrNotFound):
			k.log.Error("can't save the files of a container", "container", t.Name, "error", err)
			unsaved = append(unsaved, t.ID)
		case err == nil && len(changes) > 0:
			k.log.Warn("saved the files of a container as an image", "container", t.Name, "image", image)
		}
	}
	return unsaved
}

// maxTag is the longest tag of an image.
const maxTag = 128

// forgottenTime bounds how long the first assignment of a restored cluster waits for keepForgotten.
const forgottenTime = 30 * time.Second

// keepForgotten saves the data of the containers that a restored cluster doesn't assign to this node any more.
func (k keeper) keepForgotten(ctx context.Context, was, next *assignment.Assignment) {
	if was == nil || was.Index == 0 || !state.MayHaveRecovered(was.Index, next.Index) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, forgottenTime)
	defer cancel()
	k.saveFiles(ctx, k.keepVolumes(ctx, next.Tasks...))
}
