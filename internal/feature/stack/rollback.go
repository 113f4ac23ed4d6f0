package stack

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"connectrpc.com/connect"
	"github.com/distribution/reference"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// A rollback is a deploy whose objects come from the managers' record, and not from files. They may be only some of
// the stack's.

// formerDeploy is what a rollback needs beside its objects.
type formerDeploy struct {
	version uint64   // of the history
	to      int32    // as the user has asked
	until   int64    // when the deploy began, in Unix milliseconds
	added   []string // the services to remove
}

// had reports whether a service is older than the deploy, and so has run beside the restored ones. It is false for nil.
func (f *formerDeploy) had(s *shoalv1.Service) bool { return f != nil && s.GetCreatedMs() <= f.until }

// removes reports whether a rollback removes a service. It is false for nil.
func (f *formerDeploy) removes(service string) bool {
	return f != nil && slices.Contains(f.added, service)
}

// NewRollback returns the plan that brings a stack back to one of its deploys, and that deploy. The number 0 stands for the
// last one that ran well. Like [NewPlan], it changes nothing.
func NewRollback(ctx context.Context, c *client.Client, stack string, to int32) (*Plan, *shoalv1.Deploy, error) {
	if err := spec.ValidateName("stack", stack); err != nil {
		return nil, nil, err
	}
	info, err := c.Local.Info(ctx, &shoalv1.InfoRequest{})
	if level := int(info.GetClusterLevel()); err == nil && level > 0 && level < levels.V1_2 {
		err = errors.New("the cluster's upgrade isn't complete: upgrade all managers first, or deploy the former files")
	}
	if err != nil {
		return nil, nil, err
	}
	f, err := c.Control.ShowFormerDeploy(ctx, &shoalv1.ShowFormerDeployRequest{Stack: stack, To: to})
	if err != nil {
		return nil, nil, whyNoRollback(ctx, c, stack, err)
	}
	p, err := newPlan(ctx, c, formerObjects(f, to), Settings{})
	if err != nil {
		return nil, nil, err
	}
	// By then, the managers name the same deploy for the rollback that has begun.
	p.again = func(ctx context.Context) (*Plan, error) {
		again, _, err := NewRollback(ctx, c, stack, to)
		return again, err
	}
	return p, f.GetDeploy(), nil
}

// whyNoRollback returns the error for a record that the managers don't give, or one that says more.
func whyNoRollback(ctx context.Context, c *client.Client, stack string, err error) error {
	if client.IsRetryable(err) {
		return err
	}
	services, unlisted := c.Services(ctx)
	ofStack := func(s *shoalv1.Service) bool { return s.GetSpec().GetLabels()[LabelStack] == stack }
	if unlisted == nil && !slices.ContainsFunc(services, ofStack) {
		return connect.NewError(connect.CodeNotFound, fmt.Errorf("stack %s has no service to roll back: 'shoal stack ls' lists the stacks", stack))
	}
	return err
}

// formerObjects returns a record as the objects of a deploy.
func formerObjects(f *shoalv1.ShowFormerDeployResponse, to int32) *Objects {
	o := &Objects{Stack: f.GetStack(), former: &formerDeploy{f.GetVersion(), to, f.GetUntilMs(), f.GetAdded()}, DependsOn: formerOrder(f)}
	for _, name := range f.GetLostNetworks() {
		o.Needs = append(o.Needs, Need{Kind: "network", Name: name})
	}
	for _, b := range f.GetBlobs() {
		o.Blobs = append(o.Blobs, Blob{Kind: spec.BlobKind(b.GetKind()), Name: b.GetName(), Labels: b.GetLabels(), kept: b.GetId()})
	}
	for _, sp := range f.GetServices() {
		s := Service{former: sp}
		s.Spec.Name = sp.GetName()
		o.Services = append(o.Services, s)
	}
	return o
}

// formerOrder returns the depends_on of a record. Each entry is optional: an old version may fail on newer data, and
// must not keep the other services from going back. The entries of a service precede those on it, so one that comes
// later could close a cycle, and is dropped.
func formerOrder(f *shoalv1.ShowFormerDeployResponse) map[string][]Dependency {
	out, needed := map[string][]Dependency{}, map[string]bool{}
	specs := byName(f.GetServices(), (*shoalv1.ServiceSpec).GetName)
	for _, n := range f.GetNeeds() {
		needed[n.GetOn()] = true
		other, _ := api.ToServiceSpec(specs[n.GetOn()]) // the plan reports a wrong spec
		endless := n.GetCondition() == ConditionCompleted && other.Restarts(spec.TaskComplete)
		if !needed[n.GetService()] && !endless {
			out[n.GetService()] = append(out[n.GetService()], Dependency{n.GetOn(), n.GetCondition(), true})
		}
	}
	return out
}

// formerBlob is Plan.blob for a version that the managers have kept. Its data stay with them.
func (p *Plan) formerBlob(ctx context.Context, b Blob, now cluster) (Change, error) {
	is := now.blobs(b.Kind)[b.Name]
	ch, err := p.existing(string(b.Kind), b.Name, is != nil, is.GetLabels())
	if b.kept == "" {
		ch.Action, ch.Fields = Skip, []string{"its former version was removed"}
		p.Warnings = append(p.Warnings, fmt.Sprintf("%s %s is not rolled back, because its former version was removed", b.Kind, b.Name))
		return ch, nil
	}
	if err != nil {
		return ch, err
	}
	if b.kept != is.GetId() {
		resp, err := p.c.Control.ReplaceBlob(ctx, &shoalv1.ReplaceBlobRequest{Blob: b.message(), Kept: b.kept, DryRun: true})
		if err != nil {
			return ch, err
		}
		now.blobs(b.Kind)[b.Name], p.versions[object{ch.Kind, ch.Name}] = resp.GetBlob(), resp.GetBlob()
		ch.Action, ch.Fields = Update, []string{"data"}
	}
	if !maps.Equal(is.GetLabels(), b.Labels) {
		ch.Action, ch.Fields = Update, append(ch.Fields, "labels")
	}
	return ch, nil
}

// formerSpec returns the spec that a rollback gives a service, which is as is now. Secrets and configs get their current
// versions, as in a deploy, so a password that was changed by hand stays. So does the login of the same registry, because
// the former one may have expired.
func (c cluster) formerSpec(v Service, is *shoalv1.Service) (spec.ServiceSpec, error) {
	out, err := api.ToServiceSpec(v.former)
	out, errs := out.Clone(), []error{err}
	current := func(kind spec.BlobKind, refs []spec.BlobRef) {
		for i, r := range refs {
			refs[i].ID, errs = c.blobs(kind)[r.Name].GetId(), append(errs, c.has(Need{Kind: string(kind), Name: r.Name}))
		}
	}
	current(spec.KindSecret, out.Task.Secrets)
	current(spec.KindConfig, out.Task.Configs)
	if err := errors.Join(errs...); err != nil {
		return out, v.located(err)
	}
	if is != nil {
		out.ForceUpdate = is.GetSpec().GetForceUpdate()
	}
	if now := is.GetSpec().GetTask().GetContainer(); now.GetRegistryAuth() != "" && sameRegistry(now.GetImage(), out.Task.Image) {
		out.Task.RegistryAuth = now.GetRegistryAuth()
	}
	return out, nil
}

func sameRegistry(a, b string) bool {
	x, err := reference.ParseNormalizedNamed(a)
	y, other := reference.ParseNormalizedNamed(b)
	return err == nil && other == nil && reference.Domain(x) == reference.Domain(y)
}
