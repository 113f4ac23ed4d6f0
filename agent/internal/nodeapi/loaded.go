package nodeapi

import (
	"context"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/distribution/reference"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// A tag can be both in a registry and loaded into the cluster. It means the loaded image, unless the registry's was built
// after that load.

// copyTime bounds each question about a tag's other image.
const copyTime = 5 * time.Second

// heldCopy is the image that a tag means on the managers.
type heldCopy struct {
	ref    string // with the digest; empty: they have none
	loaded bool
	since  time.Time // of the load; zero if the leader doesn't tell
}

// heldCopy returns the managers' image of a tag.
func (a *Server) heldCopy(ctx context.Context, image string) (heldCopy, error) {
	name, err := reference.ParseDockerRef(image)
	if err != nil || a.cfg.FindImage == nil {
		return heldCopy{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, copyTime)
	defer cancel()
	from, err := a.cfg.FindImage(ctx, image)
	if err != nil || from.Digest == "" {
		return heldCopy{}, err
	}
	return heldCopy{name.String() + "@" + from.Digest, from.Pulled.IsZero(), from.Loaded}, nil
}

// resolveHeld answers a request that forbids pulling.
func (a *Server) resolveHeld(ctx context.Context, image string) (*shoalv1.ImageResolveResponse, error) {
	held, err := a.heldCopy(ctx, image)
	if err == nil && held.ref == "" {
		err = connect.NewError(connect.CodeNotFound, fmt.Errorf("no manager has image %s, and it may not be pulled", image))
	}
	return &shoalv1.ImageResolveResponse{Ref: held.ref, Loaded: held.loaded}, err
}

// preferLoaded replaces a registry's answer by the loaded image, if the tag means that one.
func (a *Server) preferLoaded(ctx context.Context, req *shoalv1.ImageResolveRequest, resp *shoalv1.ImageResolveResponse) {
	if req.GetPull() == spec.PullAlways || strings.Contains(req.GetImage(), "@") {
		return
	}
	held, err := a.heldCopy(ctx, req.GetImage())
	if err != nil || !held.loaded { // without a leader, no service can change either
		return
	}
	if held.ref == resp.GetRef() || req.GetPull() == api.PullBuild {
		resp.Ref, resp.Loaded = held.ref, true
		return
	}
	if !a.builtAfter(ctx, resp.GetRef(), req.GetAuth(), held.since) {
		resp.Ref, resp.Loaded, resp.Overrules = held.ref, true, true
	}
}

// builtAfter reports whether a registry's image is known to have been built after a time.
func (a *Server) builtAfter(ctx context.Context, ref, auth string, load time.Time) bool {
	dater, ok := a.cfg.Images.(runtime.ImageDater)
	if !ok || load.IsZero() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, copyTime)
	defer cancel()
	built, err := dater.ImageBuilt(ctx, ref, auth)
	return err == nil && built.After(load)
}
