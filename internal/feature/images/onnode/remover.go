package onnode

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/imagename"
)

// Remover removes a node's images, but not those that a service can still need.
type Remover struct {
	Store runtime.Images
	Needs func(ctx context.Context, keys []string) (Needs, error) // nil: the node is in no cluster

	mu sync.Mutex // two removals of an image's two names would each count on the other name
}

// Removal is what a Remover has done.
type Removal struct {
	Gone  []string // whole names
	Bytes int64
	// Stays is true if the image has lost its last tag, and is still there.
	Stays bool
	Notes []string // for people: which images stay and why, and which services lack one now
}

func (r *Remover) needs(ctx context.Context, images []runtime.Image) (Needs, error) {
	var keys []string
	for _, i := range images {
		keys = append(keys, i.Ref, i.Digest)
	}
	if r.Needs == nil {
		return NoNeeds(keys), nil
	}
	return r.Needs(ctx, keys)
}

// Prune is runtime.Images.PruneImages. It removes nothing if the managers don't answer.
func (r *Remover) Prune(ctx context.Context, all bool, unused time.Duration, onlyTasks bool) (out Removal, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var needs Needs
	var unknown error
	ask := sync.OnceFunc(func() { // only if there is something to remove
		var images []runtime.Image
		if images, unknown = r.Store.Images(ctx); unknown == nil {
			needs, unknown = r.needs(ctx, images)
		}
	})
	spare := func(i runtime.Image) bool {
		ask()
		byDigest, asked := needs[i.Digest]
		users := slices.Concat(byDigest, needs[i.Ref])
		if len(users) > 0 {
			out.Notes = append(out.Notes, fmt.Sprintf("image %s stays for %s", i.Name, imagecheck.Users(users)))
		}
		return !asked || len(users) > 0
	}
	if out.Gone, out.Bytes, err = r.Store.PruneImages(runtime.SpareImages(ctx, spare), all, unused, onlyTasks); err != nil {
		return out, err
	}
	return out, unknown
}

// Remove takes away a name of an image, or by its ID all names.
//
// An image that a service needs loses a tag, and stays without it. Its removal by ID or digest is refused, or with
// UntagNeeded takes the tags that none needs, unless the request has Force and not KeepNeeded.
func (r *Remover) Remove(ctx context.Context, req *shoalv1.ImageRemoveRequest) (out Removal, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ref, force := req.GetImage(), req.GetForce()
	all, err := r.Store.Images(ctx)
	if err != nil {
		return out, err
	}
	names, last, err := imagename.Select(all, ref)
	if err != nil {
		return out, err
	}
	image := names[0]
	if last && len(image.InUse) > 0 && !force {
		return out, imagename.InUse(ref, image)
	}
	needs, unknown := r.needs(ctx, names)
	var ofName, ofImage []*shoalv1.ImageNeed
	for _, i := range names {
		ofName = append(ofName, needs[i.Ref]...)
	}
	if last {
		ofImage = needs[image.Digest]
	}
	byTag := imagename.IsTag(image.Ref) && imagename.Names(image, ref)
	tagger, canKeep := r.Store.(runtime.ImageTagger)
	refused := !force && (!byTag || !canKeep) || req.GetKeepNeeded() && !byTag
	users := slices.Concat(ofImage, ofName)
	switch {
	case refused && req.GetUntagNeeded() && canKeep && len(image.InUse) == 0 && (unknown != nil || len(users) > 0):
		return r.untag(ctx, tagger, names, needs, whyStays(users, unknown))
	case refused && unknown != nil:
		return out, unknown
	case refused && len(users) > 0:
		return out, cause.Errorf(cause.InUse, "image %s is needed by %s: to remove it anyway, run %s",
			ref, imagecheck.Users(users), advice.DestroyImage.For(shortID(image)))
	}
	if canKeep && byTag && last && (unknown != nil || len(users) > 0) {
		if err := tagger.TagImage(ctx, image.Ref, imagename.Nameless(image.Ref, image.Digest)); err != nil {
			return out, err
		}
		out.Notes = append(out.Notes, fmt.Sprintf("image %s stays without a tag %s", shortID(image), whyStays(users, unknown)))
		out.Stays, users = true, ofName
	}
	if out.Gone, err = r.Store.RemoveImage(ctx, ref, force); err != nil {
		return out, err
	}
	if len(users) > 0 {
		out.Notes = append(out.Notes, fmt.Sprintf("image %s was needed by %s: new replicas start only if another node or a registry has it",
			ref, imagecheck.Users(users)))
	}
	return out, nil
}

func whyStays(users []*shoalv1.ImageNeed, unknown error) string {
	if unknown != nil {
		return "because no manager says whether a service needs it"
	}
	return "for " + imagecheck.Users(users)
}

// untag keeps an image, and removes those of its tags that no service needs.
func (r *Remover) untag(
	ctx context.Context, tagger runtime.ImageTagger, names []runtime.Image, needs Needs, why string,
) (Removal, error) {
	out := Removal{Stays: true, Notes: []string{fmt.Sprintf("image %s stays %s", shortID(names[0]), why)}}
	tags := slices.DeleteFunc(slices.Clone(names), func(i runtime.Image) bool {
		users, known := needs[i.Ref]
		return !imagename.IsTag(i.Ref) || !known || len(users) > 0
	})
	if len(tags) == len(names) {
		if err := tagger.TagImage(ctx, tags[0].Ref, imagename.Nameless(tags[0].Ref, tags[0].Digest)); err != nil {
			return Removal{}, err
		}
	}
	for _, i := range tags {
		gone, err := r.Store.RemoveImage(ctx, i.Ref, false)
		if out.Gone = append(out.Gone, gone...); err != nil {
			return out, err
		}
	}
	return out, nil
}

// shortID returns an image's ID as 'shoal image ls' shows it.
func shortID(i runtime.Image) string {
	id := strings.TrimPrefix(i.Digest, "sha256:")
	return id[:min(len(id), 12)]
}
