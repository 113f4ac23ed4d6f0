package stack

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/images/build"
	"github.com/shoalnet/shoal/spec"
)

// builtName is the name of a service's image if the files give none. The stack's users may load it.
func builtName(stack, service string) string { return strings.ToLower(stack + "_" + service) }

// Build builds the images of the services that have the key build, and sends them to the cluster. The services then run
// exactly these, and so do others that name the same image.
func (o *Objects) Build(ctx context.Context, shipper *build.Shipper) error {
	nodes, _, err := shipper.Client.Nodes(ctx)
	if err != nil {
		return err
	}
	for _, group := range o.buildGroups() {
		first := group[0]
		s := o.file.Project.Services[first.key]
		image := build.Image{
			Name: first.Spec.TaskTemplate.ContainerSpec.Image, OwnName: builtName(o.Stack, first.key) + ":latest",
			Recipe: *s.Build, Secrets: o.file.Project.Secrets,
		}
		image.Recipe.Context = cmp.Or(s.Build.Context, o.file.Project.WorkingDir)
		image.Recipe.Args = s.Build.Args.Resolve(o.file.Project.Environment.Resolve)
		for _, v := range group {
			image.Platforms = append(image.Platforms, platformsFor(v, nodes)...)
		}
		slices.Sort(image.Platforms)
		image.Platforms = slices.Compact(image.Platforms)
		ref, err := shipper.Ship(ctx, image, nodes)
		if err != nil {
			return first.located(o.file.read.Hider.Error(err))
		}
		for _, v := range group {
			v.built = ref
		}
	}
	return nil
}

// buildGroups returns the services of each image that is built. The first one has the recipe.
func (o *Objects) buildGroups() (groups [][]*Service) {
	image := func(v *Service) string { return v.Spec.TaskTemplate.ContainerSpec.Image }
	recipe := func(v *Service) *types.BuildConfig { return o.file.Project.Services[v.key].Build }
	for _, builds := range []bool{true, false} {
		for i := range o.Services {
			v := &o.Services[i]
			if builds != (recipe(v) != nil) {
				continue
			}
			at := slices.IndexFunc(groups, func(g []*Service) bool {
				if builds && !reflect.DeepEqual(recipe(g[0]), recipe(v)) {
					return false
				}
				return image(g[0]) == image(v) || g[0].unnamed && v.unnamed
			})
			if at >= 0 {
				groups[at] = append(groups[at], v)
			} else if builds {
				groups = append(groups, []*Service{v})
			}
		}
	}
	// An image that others build on comes before them.
	slices.SortStableFunc(groups, func(a, b []*Service) int {
		return len(recipe(a[0]).AdditionalContexts) - len(recipe(b[0]).AdditionalContexts)
	})
	for _, g := range groups {
		for name, source := range recipe(g[0]).AdditionalContexts {
			if key, ok := strings.CutPrefix(source, "service:"); ok {
				base := cmp.Or(o.file.Project.Services[key].Image, builtName(o.Stack, key))
				recipe(g[0]).AdditionalContexts[name] = "docker-image://" + base
			}
		}
	}
	return groups
}

// platformsFor returns the platform that the files give a service, or else those of the nodes that its constraints allow.
func platformsFor(v *Service, nodes []*shoalv1.NodeInfo) (out []string) {
	if v.platform != "" {
		return []string{v.platform}
	}
	var others []string
	for _, info := range nodes {
		n, err := api.ToNode(info)
		if err != nil || !info.GetContainers() {
			continue
		}
		unfit := slices.ContainsFunc(v.Spec.TaskTemplate.Placement.Constraints, func(text string) bool {
			c, err := spec.ParseConstraint(text)
			return err == nil && !c.Match(n)
		})
		if unfit {
			others = append(others, info.GetPlatform())
		} else {
			out = append(out, info.GetPlatform())
		}
	}
	if len(out) == 0 { // the deploy says which constraint no node meets
		return others
	}
	return out
}
