package stack

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// recorder tells the managers of a deploy or a rollback, so that they keep the way back. A deploy succeeds without it.
// A nil recorder tells them nothing.
type recorder struct {
	c       *client.Client
	warn    func(string)
	request *shoalv1.NoteDeployRequest
	changes map[object]bool // that a rollback would undo
	begun   bool
}

// newRecorder returns nil for an import.
func (p *Plan) newRecorder(warn func(string)) *recorder {
	if p.objects.Stack == "" || p.settings.Import {
		return nil
	}
	req := &shoalv1.NoteDeployRequest{Stack: p.objects.Stack, Step: api.DeployBegin, Pruned: slices.Sorted(maps.Keys(p.pruned))}
	if f := p.objects.former; f != nil {
		req.Rollback, req.Version = true, f.version
	}
	r := &recorder{c: p.c, warn: warn, request: req, changes: map[object]bool{}}
	for _, v := range p.order {
		if v.getsOtherSpec() {
			req.Services = append(req.Services, v.name)
		}
		for _, d := range p.objects.DependsOn[v.name] {
			req.Needs = append(req.Needs, &shoalv1.DeployNeed{Service: v.name, On: d.Service, Condition: d.Condition})
		}
	}
	for _, name := range slices.Concat(req.GetServices(), req.GetPruned()) {
		r.changes[object{"service", name}] = true
	}
	lists := map[string]*[]string{string(spec.KindSecret): &req.Secrets, string(spec.KindConfig): &req.Configs}
	for _, ch := range p.Changes {
		if list := lists[ch.Kind]; list != nil && ch.Action == Update {
			*list, r.changes[object{ch.Kind, ch.Name}] = append(*list, ch.Name), true
		}
	}
	return r
}

// getsOtherSpec reports whether a service of the files is created, or changed by more than a retry, a new registry login
// or the share of its canary.
func (v *servicePlan) getsOtherSpec() bool {
	if v.file == nil || v.is == nil {
		return v.file != nil
	}
	was, _ := api.ToServiceSpec(v.file.deployed(v.is).GetSpec()) // the plan has converted it before
	was.Task.RegistryAuth = v.want.Task.RegistryAuth
	return v.updated && len(cluster{}.differences(was, v.want)) > 0
}

// beginRollback begins the record of a rollback. It fails if the stack was deployed since the plan was made.
func (r *recorder) beginRollback(ctx context.Context) error {
	if r == nil || !r.request.GetRollback() {
		return nil
	}
	return r.begin(ctx)
}

// before begins the record at a deploy's first change, so that a deploy that gets to none keeps the way back.
func (r *recorder) before(ctx context.Context, ch Change) {
	if r == nil || r.begun || !r.changes[object{ch.Kind, ch.Name}] {
		return
	}
	if err := r.begin(ctx); err != nil && ctx.Err() == nil {
		r.warnOfLoss(client.Message(err))
	}
}

func (r *recorder) begin(ctx context.Context) error {
	r.begun = true
	resp, err := r.c.Control.NoteDeploy(ctx, r.request)
	if why := resp.GetWarning(); why != "" {
		r.warnOfLoss(why)
	}
	return err
}

func (r *recorder) warnOfLoss(why string) {
	r.warn(fmt.Sprintf("this change of stack %s can't be rolled back: %s: keep the former files", r.request.GetStack(), why))
}

// end takes the outcome, and returns it with advice for a failed rollback. It notes a success. The managers judge a deploy
// without that note by its services, which suits a detached one.
func (r *recorder) end(ctx context.Context, detached bool, failure error) error {
	switch {
	case r == nil:
		return failure
	case failure != nil && r.request.GetRollback():
		return errors.Join(failure, errors.New("the rollback is not complete: remove the cause, and roll back again"))
	case failure != nil, detached && !r.request.GetRollback():
		return failure
	}
	req := &shoalv1.NoteDeployRequest{Stack: r.request.GetStack(), Step: api.DeployEnd, Rollback: r.request.GetRollback()}
	if _, err := r.c.Control.NoteDeploy(ctx, req); err != nil && req.GetRollback() {
		r.warn("the managers haven't noted the end of the rollback, so the next one repeats it: " + client.Message(err))
	}
	return nil
}

// forgetDeploy drops the record of a stack that has no service left. The managers usually drop it with the last service,
// so a failure is ignored.
func forgetDeploy(ctx context.Context, c *client.Client, stack string) {
	_, _ = c.Control.NoteDeploy(ctx, &shoalv1.NoteDeployRequest{Stack: stack, Step: api.DeployForget})
}
