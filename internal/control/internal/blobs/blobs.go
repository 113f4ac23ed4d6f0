// Package blobs answers the calls about secrets and configs.
package blobs

import (
	"cmp"
	"context"
	"crypto/subtle"
	"fmt"
	"maps"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/routes/onleader/routecerts"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Blobs answers the calls about secrets and configs.
type Blobs struct{ h *leader.Host }

// New returns Blobs.
func New(h *leader.Host) *Blobs { return &Blobs{h} }

// shown is a secret or a config as people may see it: a secret never again.
func shown(b spec.Blob) *shoalv1.Blob {
	if b.Kind == spec.KindSecret {
		b.Data = nil
	}
	return api.Blob(b)
}

func blobKind(s string) (spec.BlobKind, error) {
	switch k := spec.BlobKind(s); k {
	case spec.KindSecret, spec.KindConfig:
		return k, nil
	}
	return "", leader.Invalid(fmt.Errorf("kind %q: use %s or %s", s, spec.KindSecret, spec.KindConfig))
}

// FromRequest returns a secret or config as it is proposed.
func FromRequest(in *shoalv1.Blob, id string) (spec.Blob, error) {
	b := api.ToBlob(in)
	b.ID, b.Version, b.Created = id, 0, time.Now().UnixMilli()
	b.Updated = b.Created
	if err := b.Validate(); err != nil {
		return b, leader.Invalid(err)
	}
	return b, nil
}

// CreateBlob creates a secret or config.
func (s *Blobs) CreateBlob(ctx context.Context, req *shoalv1.CreateBlobRequest) (*shoalv1.CreateBlobResponse, error) {
	b, err := FromRequest(req.Blob, leader.RequestID("", rpc.Incoming(ctx)))
	if err != nil {
		return nil, err
	}
	res, err := s.h.Propose(ctx, state.Command{CreateBlob: &state.CreateBlob{Blob: b}})
	if err := s.h.UnlessMade(err, func(st *state.State) bool {
		v, err := st.Blob(b.Kind, b.ID)
		res.Blob = &v
		return err == nil && v.ID == b.ID && v.Name == b.Name
	}); err != nil {
		return nil, err
	}
	return &shoalv1.CreateBlobResponse{Blob: shown(*res.Blob)}, nil
}

// UpdateBlob changes the labels of a secret or config.
func (s *Blobs) UpdateBlob(ctx context.Context, req *shoalv1.UpdateBlobRequest) (*shoalv1.UpdateBlobResponse, error) {
	kind, err := blobKind(req.Kind)
	if err != nil {
		return nil, err
	}
	if len(req.Data) > 0 && !leader.CallOf(ctx).Repeats() {
		var b spec.Blob
		if err := s.h.Answer(func(st *state.State) (err error) { b, err = st.Blob(kind, req.Ref); return err }); err != nil {
			return nil, err
		}
		if subtle.ConstantTimeCompare(b.Data, req.Data) != 1 {
			return nil, leader.Invalid(fmt.Errorf("only updates to Labels are allowed: the data of %s %s can't be changed here; "+
				"use %s or 'shoal stack deploy', or create a new one with another name", kind, b.Name, advice.ReplaceBlob.For(kind, b.Name)))
		}
		if maps.Equal(b.Labels, req.Labels) { // a stack that is deployed again
			return &shoalv1.UpdateBlobResponse{Blob: shown(b)}, nil
		}
	}
	res, err := s.h.Propose(ctx, state.Command{UpdateBlob: &state.UpdateBlob{Kind: kind, Ref: req.Ref, Labels: req.Labels, Updated: time.Now().UnixMilli()}})
	if err != nil {
		return nil, err
	}
	return &shoalv1.UpdateBlobResponse{Blob: shown(*res.Blob)}, nil
}

// ReplaceBlob makes a version of a secret or config the current one.
func (s *Blobs) ReplaceBlob(ctx context.Context, req *shoalv1.ReplaceBlobRequest) (*shoalv1.ReplaceBlobResponse, error) {
	if first, repeated := leader.FirstResult(ctx); repeated {
		if first.Err != nil {
			return nil, leader.ErrorOf(first)
		}
		return &shoalv1.ReplaceBlobResponse{Blob: api.Blob(*first.Blob)}, nil
	}
	b, err := s.replacement(req)
	if err != nil {
		return nil, err
	}
	var is spec.Blob
	if err := s.h.Answer(func(st *state.State) (err error) {
		if is, err = st.Blob(b.Kind, b.Name); err == nil {
			b.Name = is.Name
			b.ID = cmp.Or(st.BlobVersion(b), b.ID)
		}
		return err
	}); err != nil {
		return nil, err
	}
	if s.h.Read(func(st *state.State) { err = routecerts.CheckSecret(st, b) }); err != nil {
		return nil, leader.Invalid(err)
	}
	if b.ID == is.ID && maps.Equal(b.Labels, is.Labels) {
		b = is
	} else if !req.DryRun {
		res, err := s.h.Propose(ctx, state.Command{ReplaceBlob: &state.ReplaceBlob{Blob: b}})
		if err != nil {
			return nil, err
		}
		b = *res.Blob
	}
	b.Data = nil
	return &shoalv1.ReplaceBlobResponse{Blob: api.Blob(b)}, nil
}

// replacement returns the version that a request asks for. A kept version must have the name and the stack of the
// current one, because the caller's rights were checked for that one.
func (s *Blobs) replacement(req *shoalv1.ReplaceBlobRequest) (spec.Blob, error) {
	if req.GetKept() == "" {
		return FromRequest(req.GetBlob(), spec.NewID())
	}
	b := api.ToBlob(req.GetBlob())
	err := s.h.Answer(func(st *state.State) error {
		is, _ := st.Blob(b.Kind, b.Name)
		kept, err := st.Blob(b.Kind, req.GetKept())
		if err != nil || kept.Name != is.Name || spec.StackOf(kept.Labels) != spec.StackOf(is.Labels) {
			return fmt.Errorf("version %.64s of %s %s: %w", req.GetKept(), b.Kind, b.Name, state.ErrNotFound)
		}
		b.Data, b.Templating = kept.Data, kept.Templating
		return nil
	})
	if err != nil {
		return b, err
	}
	return FromRequest(api.Blob(b), spec.NewID())
}

// ListBlobs returns secrets or configs, but never a secret's data.
func (s *Blobs) ListBlobs(ctx context.Context, req *shoalv1.ListBlobsRequest) (*shoalv1.ListBlobsResponse, error) {
	kind, err := blobKind(req.Kind)
	if err != nil {
		return nil, err
	}
	resp := &shoalv1.ListBlobsResponse{}
	err = s.h.Answer(func(st *state.State) error {
		bs, err := leader.Pick(req.Refs, func() []spec.Blob { return st.Blobs(kind) }, func(ref string) (spec.Blob, error) { return st.Blob(kind, ref) })
		for _, b := range bs {
			if rpc.Incoming(ctx).Get(api.WithoutDataHeader) != "" {
				b.Data = nil
			}
			resp.Blobs = append(resp.Blobs, shown(b))
		}
		return err
	})
	return resp, err
}

// RemoveBlob removes a secret or config.
func (s *Blobs) RemoveBlob(ctx context.Context, req *shoalv1.RemoveBlobRequest) (*shoalv1.RemoveBlobResponse, error) {
	kind, err := blobKind(req.Kind)
	if err != nil {
		return nil, err
	}
	_, err = s.h.Propose(ctx, state.Command{RemoveBlob: &state.RemoveBlob{Kind: kind, Ref: req.Ref}})
	return &shoalv1.RemoveBlobResponse{}, err
}

// TaskBlobs gives a node what its tasks need, and nothing else.
func (s *Blobs) TaskBlobs(_ context.Context, req *shoalv1.TaskBlobsRequest) (*shoalv1.TaskBlobsResponse, error) {
	resp := &shoalv1.TaskBlobsResponse{}
	err := s.h.Answer(func(st *state.State) error {
		bs, err := st.BlobsFor(req.Node, req.Ids)
		for _, b := range bs {
			resp.Blobs = append(resp.Blobs, api.Blob(b))
		}
		return err
	})
	return resp, err
}
