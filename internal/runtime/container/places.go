package container

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// place is something to be mounted in a container.
type place struct {
	specs.Mount             // Destination has no symbolic links of the image
	as          string      // the target as it was asked for
	user        *spec.Mount // nil: one of Shoal's own
	file        bool        // a file is mounted, not a directory
	optional    bool        // left out where it has no room
	inImage     bool        // the image has a file or directory at Destination
}

// below tells whether p is in the directory other.
func (p place) below(other place) bool { return isBelow(p.Destination, other.Destination) }

func isBelow(p, dir string) bool { return strings.HasPrefix(p, strings.TrimSuffix(dir, "/")+"/") }

func depth(p string) int { return strings.Count(path.Clean(p), "/") }

// ownPlaces are the files that each container has from Shoal: names, secrets and configs.
func ownPlaces(b runtime.Box) []place {
	var out []place
	add := func(to, from string, options ...string) {
		out = append(out, place{Mount: specs.Mount{Destination: to, Type: "bind", Source: from, Options: options}, as: to, file: true})
	}
	access := "rw"
	if b.Spec.ReadOnly {
		access = "ro"
	}
	for _, f := range []string{"resolv.conf", "hosts", "hostname"} {
		if b.Network() == "" && f != "hostname" && !slices.Contains(b.OwnEtc, f) {
			add("/etc/"+f, "/etc/"+f, "rbind", "ro")
			continue
		}
		add("/etc/"+f, path.Join(b.Dir, f), "rbind", "rprivate", access)
	}
	for i := range out {
		out[i].optional = true
	}
	if b.Blobs != "" {
		refs := slices.Concat(b.Spec.Secrets, b.Spec.Configs)
		for i, m := range runtime.BlobMounts(b.Spec, b.Blobs) {
			run := "noexec"
			if refs[i].FileMode()&0o111 != 0 { // as of a script
				run = "exec"
			}
			add(m.Path, m.File, "bind", "rprivate", "ro", "nosuid", "nodev", run)
		}
	}
	return out
}

// userPlaces are what the user and the image ask for, without their sources.
func userPlaces(ms []spec.Mount) []place {
	var out []place
	for i := range ms {
		out = append(out, place{Mount: specs.Mount{Destination: ms[i].Path()}, as: ms[i].Path(), user: &ms[i]})
	}
	return out
}

// arrange puts places in the order in which they are mounted, the outer ones first, each where
// resolve says that the image's symbolic links lead. Of two at one place the user's takes that
// of Shoal's own, but a volume without a name gives way to any other.
func arrange(ps []place, resolve func(target string) (string, error)) ([]place, error) {
	ps = slices.Clone(ps)
	byDepth := func(of func(place) string) func(a, b place) int {
		return func(a, b place) int { return depth(of(a)) - depth(of(b)) }
	}
	slices.SortStableFunc(ps, byDepth(func(p place) string { return p.as }))
	var out []place
	for _, p := range ps {
		var outer *place // the innermost that p is in, by the names that the user has given
		for i := range out {
			if isBelow(p.as, out[i].as) && (outer == nil || isBelow(out[i].as, outer.as)) {
				outer = &out[i]
			}
		}
		if outer != nil {
			p.Destination = outer.Destination + strings.TrimPrefix(p.as, outer.as)
		} else {
			to, err := resolve(p.as)
			if err != nil {
				return nil, fmt.Errorf("mount target %s: %w", p.as, err)
			}
			p.Destination = to
		}
		if p.Destination == "/" {
			return nil, fmt.Errorf("mount target %s is a link to / in the image, the container's root: use a subdirectory", p.as)
		}
		same := slices.IndexFunc(out, func(o place) bool { return o.Destination == p.Destination })
		if same < 0 {
			out = append(out, p)
			continue
		}
		keep, err := prefer(out[same], p)
		if err != nil {
			return nil, err
		}
		out[same] = keep
	}
	slices.SortStableFunc(out, byDepth(func(p place) string { return p.Destination }))
	return out, nil
}

// prefer returns the one of two places that are the same which counts.
func prefer(a, b place) (place, error) {
	nameless := func(p place) bool { return p.user != nil && p.user.Type == spec.MountVolume && p.user.Source == "" }
	switch {
	case nameless(a):
		return b, nil
	case nameless(b), b.user == nil:
		return a, nil
	case a.user == nil:
		return b, nil
	}
	return a, fmt.Errorf("mount targets %s and %s are the same place in the image: leave one of them out", a.as, b.as)
}
