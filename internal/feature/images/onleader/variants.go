package onleader

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
)

const (
	// awaitTime is how long a service waits for the platforms of its image. It is then placed on any node, until they are known.
	awaitTime  = 3 * time.Second
	lookupTime = 30 * time.Second
	// The pauses after the first failed lookup of an image, and after many.
	firstRetry, lastRetry = 5 * time.Second, 10 * time.Minute
	lookupsAtOnce         = 8
	lookEvery             = 20 * time.Millisecond // at most, because a look passes all services
)

// Lookup returns the platforms of an image that has a digest. auth is the login for its registry.
type Lookup func(ctx context.Context, image, auth string) ([]string, error)

// Variants finds out which platforms the services' images are for, in a cluster that has several.
type Variants struct {
	h      *leader.Host
	lookup Lookup
}

// NewVariants returns Variants. If lookup is nil, all platforms stay unknown.
func NewVariants(h *leader.Host, lookup Lookup) *Variants { return &Variants{h, lookup} }

// search is what a leader has done for one image.
type search struct {
	began     time.Time
	next      time.Time // when to try again; zero during a try
	pause     time.Duration
	platforms []string
}

type outcome struct {
	search    *search
	platforms []string
}

// Lead implements leader.Runner.
func (v *Variants) Lead(ctx context.Context) {
	var lookups sync.WaitGroup
	defer lookups.Wait()
	searches, outcomes, turns := map[string]*search{}, make(chan outcome), make(chan struct{}, lookupsAtOnce)
	for {
		changed := v.h.Changed()
		var unknown []state.UnknownImage
		v.h.Read(func(st *state.State) { unknown = state.UnknownImages(st) })
		now, wanted := time.Now(), map[string]bool{}
		var note state.NoteVariants
		for _, image := range unknown {
			s := searches[image.Digest]
			if s == nil {
				s = &search{began: now, next: now}
			}
			searches[image.Digest], wanted[image.Digest] = s, true
			switch {
			case len(s.platforms) > 0, image.Awaited && (s.pause > 0 || now.Sub(s.began) >= awaitTime):
				note.Images = append(note.Images, state.Variants{Digest: image.Digest, Platforms: s.platforms})
			case !s.next.IsZero() && !now.Before(s.next):
				s.next = time.Time{}
				lookups.Go(func() {
					select {
					case outcomes <- outcome{s, v.find(ctx, image, turns)}:
					case <-ctx.Done():
					}
				})
			}
		}
		maps.DeleteFunc(searches, func(digest string, _ *search) bool { return !wanted[digest] })
		if len(note.Images) > 0 {
			_, _ = v.h.Propose(ctx, state.Command{NoteVariants: &note}) // else the next look finds the same
		}
		var due <-chan time.Time
		if len(searches) > 0 {
			due = time.After(awaitTime / 6)
		}
		select {
		case o := <-outcomes:
			o.search.pause = min(max(2*o.search.pause, firstRetry), lastRetry)
			o.search.platforms, o.search.next = o.platforms, time.Now().Add(o.search.pause)
		case <-changed:
			sleep.For(ctx, lookEvery)
		case <-due:
		case <-ctx.Done():
			return
		}
	}
}

// find returns nil if the lookup fails.
func (v *Variants) find(ctx context.Context, image state.UnknownImage, turns chan struct{}) []string {
	if v.lookup == nil {
		return nil
	}
	turns <- struct{}{} // each holder ends with ctx
	defer func() { <-turns }()
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	platforms, err := v.lookup(ctx, image.Image, image.RegistryAuth)
	if err != nil {
		v.h.Log.Warn("can't find out which platforms an image is for, so its replicas may go to any node", "image", image.Image, "error", err)
	}
	return platforms
}
