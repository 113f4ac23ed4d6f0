package state

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// In a cluster of several platforms, replicas go only to nodes for which their image has a variant. The leader looks each
// image up, and a service waits for that. Only images with a digest count, because a tag can mean another one on each node.

// Variants are the platforms of one image.
type Variants struct {
	Digest string `json:"digest,omitempty" level:"27"`
	// Platforms are OS/ARCHITECTURE, as in spec.ServiceSpec. Without any, the lookup has failed so far.
	Platforms []string `json:"platforms,omitempty" level:"27"`
}

// NoteVariants stores what the leader has found out, and forgets the images that no service has.
type NoteVariants struct {
	Images []Variants `json:"images,omitempty" level:"27"`
}

// variants has the platforms of images, by digest.
type variants map[string][]string

func digestOf(sp *spec.ServiceSpec) string {
	_, digest, _ := strings.Cut(sp.Task.Image, "@")
	return digest
}

// specs returns the service's spec, and that of its canary.
func (v *service) specs() []*spec.ServiceSpec {
	if v.Canary.Active() {
		return []*spec.ServiceSpec{&v.Spec, v.Canary.Spec}
	}
	return []*spec.ServiceSpec{&v.Spec}
}

func (vs variants) note(c *NoteVariants, services map[string]*service) Result {
	for _, image := range c.Images {
		if len(vs[image.Digest]) == 0 {
			vs[image.Digest] = slices.Clone(image.Platforms)
		}
	}
	used := map[string]bool{}
	for _, v := range services {
		for _, sp := range v.specs() {
			used[digestOf(sp)] = true
		}
		if v.Previous != nil {
			used[digestOf(v.Previous)] = true
		}
	}
	maps.DeleteFunc(vs, func(digest string, _ []string) bool { return !used[digest] })
	return Result{}
}

func (vs variants) snapshot() (out []Variants) {
	for _, digest := range slices.Sorted(maps.Keys(vs)) {
		out = append(out, Variants{digest, vs[digest]})
	}
	return out
}

func (vs variants) restore(in []Variants) {
	for _, image := range in {
		vs[image.Digest] = image.Platforms
	}
}

// awaited reports whether the leader has yet to try to look up an image of a service.
func (vs variants) awaited(v *service) bool {
	return slices.ContainsFunc(v.specs(), func(sp *spec.ServiceSpec) bool {
		_, tried := vs[digestOf(sp)]
		return !tried && digestOf(sp) != ""
	})
}

// rule returns the rule of a service's image, if some of the nodes can run it and others can't. If none can, the tasks
// fail with their nodes' reasons.
func (vs variants) rule(v *service, nodes []*node) (rule, bool) {
	platforms := vs[digestOf(&v.Spec)]
	if len(platforms) == 0 {
		return rule{}, false
	}
	runs := func(n *node) bool { return runsVariant(n.Platform, platforms) }
	if !slices.ContainsFunc(nodes, runs) || !slices.ContainsFunc(nodes, func(n *node) bool { return !runs(n) }) {
		return rule{}, false
	}
	// An image for another platform is often a mistake. It moves no data, and no replica of an update that has paused.
	kept := map[string]bool{}
	for _, t := range v.tasks {
		kept[t.Node] = kept[t.Node] || t.started != 0 && len(t.volumes.Names) > 0 || v.Update.Paused() && running(t)
	}
	return rule{
		name: "a platform of its image (" + strings.Join(platforms, ", ") + ")", mend: "build the image for the other nodes' platforms, too",
		fits: func(n spec.Node) bool { return kept[n.ID] || runsVariant(n.Platform, platforms) },
	}, true
}

// narrower has the platforms of 32 bits that containerd also runs on those of 64.
var narrower = map[string]string{"linux/amd64": "linux/386", "linux/arm64": "linux/arm"}

func runsVariant(node string, platforms []string) bool {
	return spec.OnPlatform(platforms, node) || spec.OnPlatform(platforms, cmp.Or(narrower[node], node))
}

// mixed reports whether nodes have different platforms.
func mixed(nodes []*node) bool {
	first := ""
	return slices.ContainsFunc(nodes, func(n *node) bool {
		first = cmp.Or(first, n.Platform)
		return n.Platform != "" && n.Platform != first
	})
}

// UnknownImage is an image whose platforms the managers lack.
type UnknownImage struct {
	Digest string
	spec.Container
	Awaited bool // no lookup has ended yet, so its services wait
}

// UnknownImages returns the images whose platforms matter, and aren't known.
func UnknownImages(s *State) []UnknownImage {
	if !mixed(s.order) {
		return nil
	}
	found := map[string]UnknownImage{}
	for _, v := range s.services {
		for _, sp := range v.specs() {
			digest := digestOf(sp)
			platforms, tried := s.variants[digest]
			if digest != "" && !v.removed && len(platforms) == 0 && found[digest].RegistryAuth == "" {
				found[digest] = UnknownImage{digest, sp.Task.Container, !tried}
			}
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b UnknownImage) int { return cmp.Compare(a.Digest, b.Digest) })
}
