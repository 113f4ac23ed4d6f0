package stack

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// This file makes a deploy a record in its stack's history. The managers refuse its changes once a newer one has begun.

const (
	// successorEvery is how soon a deploy that waits notices a newer one.
	successorEvery = 500 * time.Millisecond
	// closeTimeout bounds the note of the outcome, also after Ctrl-C.
	closeTimeout = 5 * time.Second
)

// recorded reports whether the plan's deploy belongs into a history.
func (p *Plan) recorded() bool { return p.objects.Stack != "" && !p.settings.Import }

// lastDeploy returns the last deploy of the plan's stack, which may be nil, and the version of its history.
func (p *Plan) lastDeploy(ctx context.Context) (*shoalv1.Deploy, uint64, error) {
	resp, err := p.c.Control.ListDeploys(ctx, &shoalv1.ListDeploysRequest{Stack: p.objects.Stack, Last: true})
	if len(resp.GetDeploys()) == 0 {
		return nil, 0, err
	}
	return resp.GetDeploys()[0], resp.GetVersion(), err
}

// open begins the record, and returns its number. That is 0 if the deploy needs none. If another deploy has changed the
// stack since the plan was made, open makes the plan again.
func (p *Plan) open(ctx context.Context, warn func(string)) (int32, error) {
	if !p.recorded() {
		return 0, nil
	}
	if p.level < levels.V1_2 {
		if p.Changed() {
			forgetDeploy(ctx, p.c, p.objects.Stack)
			warn(fmt.Sprintf("this change of stack %s can't be rolled back, because the cluster's upgrade isn't complete: keep the former files", p.objects.Stack))
		}
		return 0, nil
	}
	req := &shoalv1.NoteDeployRequest{Stack: p.objects.Stack, Step: api.DeployOpen, Version: p.version, Idle: !p.Changed()}
	if f := p.objects.former; f != nil {
		req.Rollback, req.Version, req.To = true, f.version, f.to
	}
	for _, v := range p.order {
		for _, d := range p.objects.DependsOn[v.name] {
			req.Needs = append(req.Needs, &shoalv1.DeployNeed{Service: v.name, On: d.Service, Condition: d.Condition})
		}
	}
	resp, err := p.c.Control.NoteDeploy(ctx, req)
	if !resp.GetStale() {
		return resp.GetNumber(), err
	}
	again, err := p.again(ctx)
	if err == nil {
		*p = *again
	}
	return resp.GetNumber(), err
}

// within returns a context whose changes belong to a deploy. It ends when a newer one begins.
func (p *Plan) within(ctx context.Context, number int32) (_ context.Context, stop func() (superseded error)) {
	if number == 0 {
		return ctx, func() error { return nil }
	}
	inner, cancel := context.WithCancel(ctx)
	found := make(chan error, 1)
	go func() {
		defer cancel()
		var err error
		for err == nil && sleep.For(inner, successorEvery) {
			err = p.superseded(inner, number)
		}
		found <- err
	}()
	return rpc.WithHeader(inner, api.DeployHeader, fmt.Sprintf("%s/%d", p.objects.Stack, number)), func() error {
		cancel()
		return <-found
	}
}

// superseded returns an error if a deploy is known not to be the last one.
func (p *Plan) superseded(ctx context.Context, number int32) error {
	last, _, err := p.lastDeploy(ctx)
	switch {
	case err != nil || last.GetNumber() == number:
		return nil //nolint:nilerr // the deploy's own calls report that
	case last == nil:
		return fmt.Errorf("stack %s was removed in the meantime", p.objects.Stack)
	}
	return &SupersededError{fmt.Sprintf("%s %d of stack %s, by %s, has ended this one, which changes nothing more: see 'shoal stack history %[3]s'",
		last.GetKind(), last.GetNumber(), p.objects.Stack, last.GetAuthor())}
}

// SupersededError says that a newer deploy has ended this one.
type SupersededError struct{ text string }

func (e *SupersededError) Error() string { return e.text }

// close notes the outcome of a deploy, and returns the error for its user.
func (d *deployment) close(ctx context.Context, number int32, failure error) error {
	if number == 0 {
		return failure
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	req := &shoalv1.NoteDeployRequest{Stack: d.objects.Stack, Step: api.DeployClose, Number: number, Outcome: spec.DeploySucceeded, Made: d.made()}
	if failure != nil {
		req.Outcome = spec.DeployFailed
		req.Reason, _, _ = strings.Cut(client.Message(d.withoutSecrets(failure)), "\n")
	} else if d.Detach {
		req.Outcome = spec.DeployDetached
	}
	if _, err := d.c.Control.NoteDeploy(ctx, req); err != nil {
		if newer := d.superseded(ctx, number); newer != nil {
			return newer
		}
		d.Warn("the managers haven't noted the outcome, so a rollback won't return to this deploy unless you repeat it: " + client.Message(err))
	}
	if failure != nil && d.objects.former != nil {
		return errors.Join(failure, errors.New("the rollback is not complete: remove the cause, and roll back again"))
	}
	return failure
}

// made reports whether the deployment has made all its changes.
func (d *deployment) made() bool {
	for _, v := range d.order {
		if v.updated && !d.sent[v.name] {
			return false
		}
	}
	return len(d.removed) == len(d.pruned) && d.prepared
}

// forgetDeploy drops the history of a stack that has no service left. The managers usually drop it with the last service,
// so a failure is ignored.
func forgetDeploy(ctx context.Context, c *client.Client, stack string) {
	_, _ = c.Control.NoteDeploy(ctx, &shoalv1.NoteDeployRequest{Stack: stack, Step: api.DeployForget})
}
