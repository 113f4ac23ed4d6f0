package onnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/runtime"
)

// listed is a node's images, all of them unused for long.
type listed struct {
	runtime.SharedImages
	images []runtime.Image
}

func (l *listed) Images(context.Context) ([]runtime.Image, error) { return l.images, nil }

func (l *listed) PruneImages(ctx context.Context, _ bool, _ time.Duration, _ bool) (gone []string, _ int64, _ error) {
	for at := 0; at < len(l.images); at++ { //nolint:intrange // the list may grow
		if !runtime.Spared(ctx, l.images[at]) {
			gone = append(gone, l.images[at].Ref)
		}
	}
	return gone, 0, nil
}

func TestPruneRemovesOnlyWhatTheManagersHaveCleared(t *testing.T) {
	store := &listed{images: []runtime.Image{{Ref: "a:1", Digest: "1"}, {Ref: "b:1", Digest: "2"}, {Ref: "b:2", Digest: "2"}}}
	asked := 0
	r := &Remover{Store: store, Needs: func(_ context.Context, keys []string) (Needs, error) {
		asked++
		store.images = append(store.images, runtime.Image{Ref: "loaded:meanwhile", Digest: "3"})
		needs := NoNeeds(keys)
		needs["1"], needs["b:1"] = []*shoalv1.ImageNeed{{Service: "pinned"}}, []*shoalv1.ImageNeed{{Service: "tagged"}}
		return needs, nil
	}}
	if done, err := r.Prune(t.Context(), true, time.Hour, true); err != nil || !slices.Equal(done.Gone, []string{"b:2"}) || asked != 1 {
		t.Errorf("got %+v, %v after %d questions", done, err, asked)
	}
	r.Needs = func(context.Context, []string) (Needs, error) { return nil, errNoManager }
	if done, err := r.Prune(t.Context(), true, time.Hour, true); !errors.Is(err, errNoManager) || len(done.Gone) > 0 {
		t.Errorf("without managers: %+v, %v", done, err)
	}
	store.images = nil
	if _, err := r.Prune(t.Context(), true, time.Hour, true); err != nil {
		t.Errorf("with nothing to remove: %v", err)
	}
}

func TestNeededImageIsReportedAmongMany(t *testing.T) {
	var all []runtime.HeldImage
	for i := range maxReported + 1 {
		all = append(all, runtime.HeldImage{Name: fmt.Sprint("app:", i), Digest: fmt.Sprint(i), Since: time.Unix(int64(i), 0)})
	}
	k, req := New(Config{}), &shoalv1.ReportRequest{}
	k.hold(all, Needs{"0": {{Service: "old"}}})
	k.Report(req)
	if !slices.ContainsFunc(req.GetImages(), func(i *shoalv1.HeldImage) bool { return i.GetDigest() == "0" }) {
		t.Error("the oldest image is needed, and not reported")
	}
}
