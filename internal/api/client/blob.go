package client

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// Blobs returns the current versions of all secrets or configs, or those that refs name. Their
// data may be missing.
func (c *Client) Blobs(ctx context.Context, kind spec.BlobKind, refs ...string) ([]*shoalv1.Blob, error) {
	req := &shoalv1.ListBlobsRequest{Kind: string(kind), Refs: refs}
	resp, err := c.Control.ListBlobs(rpc.WithHeader(ctx, api.WithoutDataHeader, "1"), req)
	if err != nil {
		return nil, err
	}
	return resp.Blobs, nil
}

// ReplaceBlob stores a new version of a secret or config, and returns it without data. Services
// keep their versions until they are updated, see [Client.UseVersion].
func (c *Client) ReplaceBlob(ctx context.Context, b *shoalv1.Blob) (*shoalv1.Blob, error) {
	resp, _, err := sure(ctx, func(ctx context.Context) (*shoalv1.ReplaceBlobResponse, error) {
		return c.Control.ReplaceBlob(ctx, &shoalv1.ReplaceBlobRequest{Blob: b})
	})
	if err != nil {
		return nil, err
	}
	return resp.Blob, nil
}

// UseVersion updates all services that use another version of a secret or config, and resumes
// the paused updates of those that use this one. It returns all services that use it. Both
// leave out the services that aren't the caller's.
func (c *Client) UseVersion(ctx context.Context, b *shoalv1.Blob) ([]*shoalv1.Service, error) {
	users, _, err := c.UseVersionInOwn(ctx, b)
	return users, err
}

// Owns returns a function that reports whether an object with some labels is the caller's to change.
func (c *Client) Owns(ctx context.Context) func(labels map[string]string) bool {
	user := sync.OnceValue(func() spec.User {
		resp, err := c.Control.ShowLogin(ctx, &shoalv1.ShowLoginRequest{})
		if err != nil { // the leader will refuse the change, too
			return spec.User{}
		}
		return api.ToUser(resp.User)
	})
	return func(labels map[string]string) bool {
		return user().Role != spec.RoleDeploy || user().Deploys(spec.StackOf(labels))
	}
}

// UseVersionInOwn is [Client.UseVersion], and also returns the services of other stacks that keep an older version.
func (c *Client) UseVersionInOwn(ctx context.Context, b *shoalv1.Blob) (users, others []*shoalv1.Service, _ error) {
	all, err := c.Services(ctx)
	if err != nil {
		return nil, nil, err
	}
	owns := c.Owns(ctx)
	var errs []error
	for _, s := range all {
		edit := EditService(s)
		if len(edit.refsTo(b)) == 0 {
			continue
		}
		older := edit.UseVersions([]*shoalv1.Blob{b})
		if !owns(s.GetSpec().GetLabels()) {
			if older {
				others = append(others, s)
			}
			continue
		}
		if older || api.ToUpdateStatus(s.UpdateStatus).Paused() {
			if s, err = c.UpdateService(ctx, edit.Request()); err != nil {
				errs = append(errs, fmt.Errorf("service %s keeps its version of %s %s: %s: repeat the command",
					edit.Spec.Name, b.Kind, b.Name, Message(err)))
				continue
			}
		}
		users = append(users, s)
	}
	return users, others, errors.Join(errs...)
}

// UseVersions makes the service use these versions of its secrets and configs, and reports
// whether that is a change.
func (e *Edit) UseVersions(blobs []*shoalv1.Blob) (changed bool) {
	for _, b := range blobs {
		for _, r := range e.refsTo(b) {
			changed = changed || r.Id != b.Id
			r.Id = b.Id
		}
	}
	return changed
}

// refsTo returns the service's references to any version of b.
func (e *Edit) refsTo(b *shoalv1.Blob) (out []*shoalv1.BlobRef) {
	refs := e.Spec.Task.Secrets
	if b.Kind == string(spec.KindConfig) {
		refs = e.Spec.Task.Configs
	}
	for _, r := range refs {
		if r.Name == b.Name {
			out = append(out, r)
		}
	}
	return out
}
