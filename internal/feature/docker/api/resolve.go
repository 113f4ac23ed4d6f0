package api

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/distribution/reference"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
	"github.com/shoalnet/shoal/spec"
)

const (
	// slowAnswer is more than a registry that can be reached takes.
	slowAnswer = 3 * time.Second
	// silence is how long a registry that didn't answer isn't asked again: each service of a
	// stack would wait for it.
	silence = 10 * time.Second
)

// registries knows which ones didn't answer, and what clients were told of them.
type registries struct {
	mu     sync.Mutex
	silent map[string]time.Time  // by host: until when
	told   map[string]toldDigest // by the image with its digest
}

func registryOf(image string) string {
	ref, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return ""
	}
	return reference.Domain(ref)
}

// isSilent tells whether a registry let someone wait a moment ago.
func (r *registries) isSilent(host string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Before(r.silent[host])
}

func (r *registries) failed(host string, after time.Duration) {
	if after < slowAnswer {
		return // it answers
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for h, until := range r.silent {
		if time.Now().After(until) {
			delete(r.silent, h)
		}
	}
	if r.silent == nil {
		r.silent = map[string]time.Time{}
	}
	r.silent[host] = time.Now().Add(silence)
}

// resolve names an image with the digest that it has now.
func (s *Server) resolve(ctx context.Context, image, auth string) (*shoalv1.ImageResolveResponse, error) {
	host := registryOf(image)
	if s.registries.isSilent(host) {
		return nil, connect.NewError(connect.CodeUnavailable, fmt.Errorf("registry %s did not answer a moment ago", host))
	}
	start := time.Now()
	resp, err := s.c.Node.ImageResolve(ctx, &shoalv1.ImageResolveRequest{Image: image, Auth: auth})
	if err != nil {
		s.registries.failed(host, time.Since(start))
		return nil, err
	}
	return resp, nil
}

// pin gives an image the digest that it has now, as clients ask servers for since they don't
// do it themselves. An image that can't be found out stays as it is. of is nil for a new service.
func (s *Server) pin(ctx context.Context, of *shoalv1.Service, t *spec.TaskSpec) (warning string) {
	if strings.Contains(t.Image, "@") || t.Image == "" || t.Pull == spec.PullNever {
		return ""
	}
	found, err := s.resolve(ctx, t.Image, t.RegistryAuth)
	if err != nil || s.c.KeepsImage(ctx, of, found) {
		return "image " + t.Image + " could not be accessed on a registry to record its digest. Each node will access " + t.Image + " independently, possibly leading to different nodes running different versions of the image."
	}
	t.Image = familiar(found.Ref) // as clients write it when they pin it themselves
	return imagecheck.StandIn(found)
}

// distribution tells the digest that an image has on its registry now.
func (s *Server) distribution(w http.ResponseWriter, r *http.Request) error {
	name, is := strings.CutSuffix(r.PathValue("name"), "/json")
	if !is {
		return notFound(w, r)
	}
	found, err := s.resolve(r.Context(), name, auth(r))
	if err != nil {
		return err
	}
	if found.RegistryError != "" { // the client then posts the tag, and pin decides whether the earlier pull will do
		return status(http.StatusInternalServerError, "%s", found.RegistryError)
	}
	_, digest, pinned := strings.Cut(found.Ref, "@")
	if !pinned {
		return status(http.StatusNotFound, "the digest of %s is not known", name)
	}
	s.registries.tell(found.GetRef(), found.GetLoaded())
	return ok(w, map[string]any{"Descriptor": map[string]any{"mediaType": "application/vnd.oci.image.index.v1+json", "digest": digest, "size": 0}, "Platforms": []any{}})
}
