package stack

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
	"github.com/shoalnet/shoal/spec"
)

type networkRequest = network.CreateRequest

// identified is a spec with the IDs of the networks, secrets and configs that it names, as
// Docker's clients and dockerd put them there. What is yet to be made keeps its name.
func (c cluster) identified(s swarm.ServiceSpec) (out swarm.ServiceSpec, warnings []string, err error) {
	b, err := json.Marshal(s) // a copy: others use the spec too
	if err != nil {
		return out, nil, err
	}
	if err := json.Unmarshal(b, &out); err != nil {
		return out, nil, err
	}
	out.TaskTemplate.Networks, warnings = docker.FitAttachments(out.TaskTemplate.Networks, false, func(name string) (bool, bool) {
		return c.networks[name] != nil, false // fitLANs has seen to the ports
	})
	for i := range out.TaskTemplate.Networks {
		n := &out.TaskTemplate.Networks[i]
		if is := c.networks[n.Target]; is != nil {
			n.Target = is.Id
		}
	}
	for _, r := range out.TaskTemplate.ContainerSpec.Secrets {
		r.SecretID = c.secrets[r.SecretName].GetId()
	}
	for _, r := range out.TaskTemplate.ContainerSpec.Configs {
		r.ConfigID = c.configs[r.ConfigName].GetId()
	}
	return out, warnings, nil
}

// resolvePolicy says whether a service of the files wants the loaded image or the registry's, if its tag has both.
func resolvePolicy(s types.ServiceConfig) string {
	switch {
	case s.PullPolicy == types.PullPolicyAlways:
		return spec.PullAlways
	case s.PullPolicy == types.PullPolicyNever:
		return spec.PullNever
	case s.PullPolicy == types.PullPolicyBuild, s.Build != nil:
		return api.PullBuild
	}
	return ""
}

// resolved is what a registry said of an image.
type resolved struct {
	answer *shoalv1.ImageResolveResponse
	why    string // the registry gave no digest
	warned bool
}

// image is a service's image with the digest that it has now. If its registry doesn't answer,
// a service keeps the one that it has, rather than have its tasks replaced. Each image is looked
// up once, so the deploy uses the digests that were checked.
func (p *Plan) image(ctx context.Context, v Service, is *shoalv1.Service, auth string) (image, warning string, _ error) {
	image = v.Spec.TaskTemplate.ContainerSpec.Image
	present := is.GetSpec().GetTask().GetContainer().GetImage()
	if v.built != "" {
		return v.built, "", nil
	}
	same := is != nil && client.Pins(present, image)
	if same && (p.settings.Resolve == ResolveChanged || p.settings.Resolve == ResolveNever) {
		return present, "", nil
	}
	unasked := p.settings.Resolve == ResolveNever && !v.unnamed
	if image == "" || unasked || strings.Contains(image, "@") {
		return image, "", nil
	}
	key := image + " " + v.pull
	r, ok := p.images[key]
	if !ok {
		resp, err := p.c.Node.ImageResolve(ctx, &shoalv1.ImageResolveRequest{Image: image, Auth: auth, Pull: v.pull})
		if err == nil {
			r.answer = resp
		}
		r.why = cmp.Or(r.answer.GetRegistryError(), reason(err))
		p.images[key] = r
	}
	_, digest, _ := strings.Cut(r.answer.GetRef(), "@")
	pulled := digest != "" && !r.answer.GetLoaded()
	switch {
	case v.onlyBuilt && pulled && !client.Pins(present, r.answer.GetRef()):
		return "", "", fmt.Errorf("its pull_policy is build, but image %s is not loaded, and a registry has one of that name: "+
			"load your build with 'shoal image load', or remove pull_policy to run the registry's", image)
	case digest != "" && !p.c.KeepsImage(ctx, is, r.answer):
		if !r.warned {
			warning, r.warned = imagecheck.StandIn(r.answer), true
			p.images[key] = r
		}
		return image + "@" + digest, warning, nil
	case same:
		return present, fmt.Sprintf("image %s can't be resolved (%s): service %s keeps the one that it has", image, r.why, v.Spec.Name), nil
	case v.unnamed:
		return "", "", errors.New("it has no image: deploy with --build, or name one with 'image:'")
	case r.warned, v.pull == spec.PullNever:
		return image, "", nil
	}
	r.warned = true
	p.images[key] = r
	return image, fmt.Sprintf("image %s can't be resolved (%s): each node pulls it for itself, and they may get different ones", image, r.why), nil
}

func reason(err error) string {
	if err == nil {
		return "its registry tells no digest"
	}
	return client.Message(err)
}
