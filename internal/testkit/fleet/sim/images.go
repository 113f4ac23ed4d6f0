package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/imagename"
	"github.com/shoalnet/shoal/internal/testkit/imagefile"
)

// images are those of one machine. As in containerd, an image exists as long as a name leads to it.
// As in package container, an image that loses its last tag to another gets a name with its digest.
type images struct {
	node     string
	registry *Registry
	programs *programs

	mu    sync.Mutex
	held  map[string]held // by full name
	nodes runtime.ImageNodes
}

var (
	_ runtime.SharedImages  = (*images)(nil)
	_ runtime.ImageTagger   = (*images)(nil)
	_ runtime.ImageResolver = (*images)(nil)
)

type held struct {
	runtime.HeldImage
	imagefile.Image
	by       string // "task" and "user" pull; "load" stands for all other ways
	untagged bool
}

func (s *images) put(name string, image imagefile.Image, by string) {
	s.add(held{HeldImage: runtime.HeldImage{Name: name, Pulled: by != "load"}, Image: image, by: by})
}

func (s *images) add(h held) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h.Name, h.Digest, h.Since = fullName(h.Name), digestOf(h.Image), time.Now()
	if imagename.IsTag(h.Name) {
		maps.DeleteFunc(s.held, func(_ string, o held) bool { return o.untagged && o.Digest == h.Digest })
	}
	old, had := s.held[h.Name]
	s.held[h.Name] = h
	if had && !slices.ContainsFunc(slices.Collect(maps.Values(s.held)), func(o held) bool { return o.Digest == old.Digest }) {
		old.Name, old.Since, old.untagged = imagename.Nameless(old.Name, old.Digest), h.Since, true
		s.held[old.Name] = old
	}
}

func (s *images) drop(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.held, name)
}

func (s *images) all() []held {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.held), func(a, b held) int { return cmp.Compare(a.Name, b.Name) })
}

// find returns an image by its name, or else by the digest at the end of ref.
func (s *images) find(ref string) (held, error) {
	all, name := s.all(), fullName(ref)
	i := slices.IndexFunc(all, func(h held) bool { return h.Name == name })
	if i < 0 {
		i = slices.IndexFunc(all, func(h held) bool { return strings.HasSuffix(ref, h.Digest) })
	}
	if i < 0 {
		return held{}, fmt.Errorf("%w: %s", runtime.ErrNoImage, ref)
	}
	return all[i], nil
}

func (s *images) describe(h held) runtime.Image {
	return runtime.Image{
		Name: shortName(h.Name), Ref: h.Name, Digest: h.Digest, Size: int64(len(h.Layer)), Created: h.Since, Local: !h.Pulled,
		InUse: s.programs.users(func(t *task) []string { return []string{t.digest} })[h.Digest],
	}
}

func (s *images) Health(context.Context) (string, error) { return "simulated", nil }

func (s *images) Images(context.Context) (out []runtime.Image, _ error) {
	for _, h := range s.all() {
		out = append(out, s.describe(h))
	}
	return out, nil
}

func (s *images) InspectImage(_ context.Context, ref string) (runtime.Image, json.RawMessage, error) {
	h, err := s.find(ref)
	return s.describe(h), h.Config, err
}

func (s *images) RemoveImage(ctx context.Context, ref string, force bool) (gone []string, _ error) {
	all, _ := s.Images(ctx)
	names, last, err := imagename.Select(all, ref)
	if err != nil {
		return nil, err
	}
	if last && len(names[0].InUse) > 0 && !force {
		return nil, imagename.InUse(ref, names[0])
	}
	for _, i := range names {
		s.drop(i.Ref)
		gone = append(gone, i.Ref)
	}
	return gone, nil
}

func (s *images) PruneImages(ctx context.Context, all bool, unused time.Duration, onlyTasks bool) (gone []string, size int64, _ error) {
	for _, h := range s.all() {
		chosen := (all || strings.Contains(h.Name, "@")) && (!onlyTasks || h.by == "task" || h.untagged) && time.Since(h.Since) >= unused
		if i := s.describe(h); chosen && len(i.InUse) == 0 && !runtime.Spared(ctx, i) {
			s.drop(h.Name)
			gone, size = append(gone, h.Name), size+i.Size
		}
	}
	return gone, size, nil
}

func (s *images) Load(ctx context.Context, r io.Reader, as string) ([]string, error) {
	name, image, err := readArchive(r)
	name = fullName(cmp.Or(as, name))
	if check := runtime.NameCheck(ctx); err == nil && check != nil {
		err = check(name)
	}
	if err != nil {
		return nil, err
	}
	s.put(name, image, "load")
	return []string{shortName(name)}, nil
}

func (s *images) Save(_ context.Context, refs []string, w io.Writer) error {
	if len(refs) != 1 {
		return errors.New("a simulated node saves one image at a time")
	}
	h, err := s.find(refs[0])
	if err != nil {
		return err
	}
	b, err := h.Archive(h.Name)
	if err == nil {
		_, err = w.Write(b)
	}
	return err
}

func (s *images) TagImage(_ context.Context, ref, name string) error {
	h, err := s.find(ref)
	if err == nil {
		s.add(held{HeldImage: runtime.HeldImage{Name: name}, Image: h.Image, by: "load", untagged: !imagename.IsTag(name)})
	}
	return err
}

func (s *images) VolumesInUse(context.Context) (map[string][]string, error) {
	return s.programs.users(func(t *task) []string { return t.volumes }), nil
}
