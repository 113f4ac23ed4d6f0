package api

import (
	"cmp"
	"context"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/image"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// nodeImage is an image of this node with all its names. The node lists each name by itself.
type nodeImage struct {
	id, parent    string
	first         *shoalv1.Image
	refs          []string // as the node has them
	tags, digests []string // as people type them
}

// imageSet has a node's images, newest first.
type imageSet []*nodeImage

func (s *Server) images(ctx context.Context) (imageSet, error) {
	resp, err := s.c.Node.ImageList(ctx, &shoalv1.ImageListRequest{})
	if err != nil {
		return nil, err
	}
	var out imageSet
	byID, tagged := map[string]*nodeImage{}, map[string]bool{}
	for _, named := range resp.GetImages() {
		tagged[named.GetDigest()] = tagged[named.GetDigest()] || len(tags(named)) > 0
	}
	for _, named := range resp.GetImages() {
		i := byID[named.GetDigest()]
		if i == nil {
			i = &nodeImage{id: named.GetDigest(), first: named, tags: []string{}, digests: []string{}}
			byID[i.id], out = i, append(out, i)
		}
		i.refs, i.parent = append(i.refs, named.GetRef()), cmp.Or(i.parent, named.GetParent())
		i.tags = append(i.tags, tags(named)...)
		// The node makes up a name for an image that has none.
		repository := withoutTag(named.GetName())
		nameless := len(tags(named)) == 0 && (repository == "commit" || repository == "import")
		unlisted := named.GetLocal() && tagged[i.id] // a digest tells tools to look for it in a registry
		if pinned := repository + "@" + i.id; !nameless && !unlisted && !slices.Contains(i.digests, pinned) {
			i.digests = append(i.digests, pinned)
		}
	}
	slices.SortStableFunc(out, func(a, b *nodeImage) int { return b.created().Compare(a.created()) })
	return out, nil
}

// lazyImages returns a function that asks for the images once. A node without containerd has none.
func (s *Server) lazyImages(ctx context.Context) func() imageSet {
	return sync.OnceValue(func() imageSet {
		all, _ := s.images(ctx)
		return all
	})
}

func tags(i *shoalv1.Image) []string {
	if name := i.GetName(); name != "" && !strings.HasPrefix(name, "sha256:") && !strings.Contains(name, "@") {
		return []string{name}
	}
	return []string{}
}

func (i *nodeImage) created() time.Time { return time.UnixMilli(i.first.GetCreatedMs()) }

func (i *nodeImage) summary() image.Summary {
	labels := i.first.GetLabels()
	if labels == nil {
		labels = map[string]string{}
	}
	return image.Summary{
		ID: i.id, ParentID: i.parent, Created: i.created().Unix(), Labels: labels, RepoTags: i.tags, RepoDigests: i.digests,
		Size: max(i.first.GetSize(), 0), SharedSize: -1, Containers: int64(len(i.first.GetInUse())),
	}
}

// virtualSize returns an image's size for the clients of versions that have the field VirtualSize.
func virtualSize(r *http.Request, i *nodeImage) *int64 {
	if newerThan(r, 44) {
		return nil
	}
	return new(max(i.first.GetSize(), 0))
}

var imageIDRE = regexp.MustCompile(`^(sha256:)?[0-9a-f]{4,64}$`)

// named returns the image that has a name, or nil.
func (all imageSet) named(name string) *nodeImage {
	ref, err := reference.ParseDockerRef(name)
	if err != nil {
		return nil
	}
	pinned, _ := ref.(reference.Digested)
	for _, i := range all {
		if pinned != nil && i.id == pinned.Digest().String() || slices.Contains(i.tags, reference.FamiliarString(ref)) {
			return i
		}
	}
	return nil
}

// tagsOf returns the names with tags that the images of a repository have.
func (all imageSet) tagsOf(repository string) (out []string) {
	for _, i := range all {
		for _, tag := range i.tags {
			if withoutTag(tag) == familiar(repository) {
				out = append(out, tag)
			}
		}
	}
	return out
}

// find returns an image by a name, or by the beginning of its ID.
func (all imageSet) find(ref string) (*nodeImage, error) {
	found := all.named(ref)
	if found != nil {
		return found, nil
	}
	for _, i := range all {
		if !imageIDRE.MatchString(ref) || !strings.HasPrefix(i.id, "sha256:"+strings.TrimPrefix(ref, "sha256:")) {
			continue
		}
		if found != nil {
			return nil, status(http.StatusBadRequest, "image ID %s is ambiguous: more than one image begins with it", ref)
		}
		found = i
	}
	if found == nil {
		return nil, status(http.StatusNotFound, "No such image: %s", ref)
	}
	return found, nil
}

// descends reports whether the image with an ID is the one that ref names, or was committed from that.
func (all imageSet) descends(id, ref string) bool {
	ancestor, err := all.find(ref)
	for steps := 0; err == nil && id != "" && steps <= len(all); steps++ {
		if id == ancestor.id {
			return true
		}
		var i *nodeImage
		if i, err = all.find(id); err == nil {
			id = i.parent
		}
	}
	return false
}

// imageNamed is the name of the image of this node whose ID begins so; what is no such ID is
// a name itself.
func (s *Server) imageNamed(ctx context.Context, ref string) (string, error) {
	if !imageIDRE.MatchString(ref) {
		return ref, nil
	}
	all, err := s.images(ctx)
	if err != nil || all.named(ref) != nil {
		return ref, err
	}
	i, err := all.find(ref)
	if isStatus(err, http.StatusNotFound) && len(strings.TrimPrefix(ref, "sha256:")) < 64 {
		return ref, nil
	} else if err != nil {
		return "", err
	}
	return cmp.Or(append(slices.Clone(i.tags), i.first.GetName())...), nil
}

func (s *Server) imageList(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "before", "dangling", "label", "reference", "since", "until")
	if err != nil {
		return err
	}
	before, err := f.until()
	if err = cmp.Or(err, f.checkFlags("dangling")); err != nil {
		return err
	}
	patterns := f["reference"]
	if old := r.FormValue("filter"); old != "" && !newerThan(r, 41) {
		patterns = append(patterns, old)
	}
	all, err := s.images(r.Context())
	if err != nil {
		return err
	}
	if all, err = all.between(f); err != nil {
		return err
	}
	dangling, whether := f.flag("dangling")
	type summary struct {
		image.Summary
		VirtualSize *int64 `json:",omitempty"`
	}
	out := []summary{}
	for _, i := range all {
		d := i.summary()
		if whether && dangling != (len(i.tags) == 0) || !f.labels("label", d.Labels) ||
			!before.IsZero() && !i.created().Before(before) {
			continue
		}
		if len(patterns) > 0 {
			if d.RepoTags, d.RepoDigests = matching(i.tags, patterns), matching(i.digests, patterns); len(d.RepoTags) == 0 &&
				len(d.RepoDigests) == 0 {
				continue
			}
		}
		out = append(out, summary{d, virtualSize(r, i)})
	}
	return ok(w, out)
}

// between returns the images that the filters before and since leave.
func (all imageSet) between(f filters) (imageSet, error) {
	out := slices.Clone(all)
	for key, order := range map[string]int{"before": -1, "since": 1} {
		for _, ref := range f[key] {
			bound, err := all.find(ref)
			if err != nil {
				return nil, err
			}
			out = slices.DeleteFunc(out, func(i *nodeImage) bool { return i.created().Compare(bound.created()) != order })
		}
	}
	return out, nil
}

// matching returns those names of an image that a shell pattern matches, with their tags or without.
func matching(names, patterns []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		ref, err := reference.ParseNormalizedNamed(name)
		return err != nil || !slices.ContainsFunc(patterns, func(pattern string) bool {
			matches, _ := reference.FamiliarMatch(pattern, ref)
			return matches
		})
	})
}
