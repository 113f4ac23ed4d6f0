// Package build has the user's docker, podman or buildctl build an image, and sends the cluster what it lacks of it.
package build

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/containerd/platforms"
	"github.com/docker/go-units"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/feature/images/archive"
	"github.com/shoalnet/shoal/spec"
)

// progressEvery is how often a long upload says how far it is.
const progressEvery = 2 * time.Second

// Image is what to build.
type Image struct {
	Name string // with a tag
	// OwnName is its name in the cluster if the user may not load an image as Name.
	OwnName   string
	Platforms []string
	Recipe    types.BuildConfig
	Secrets   types.Secrets // of the project
}

// Shipper builds images and sends them. It is not safe for concurrent use.
type Shipper struct {
	Client *client.Client
	DryRun bool      // it builds, but sends nothing
	Output io.Writer // of the builder; nil: only that of a failure is shown
	// Say gets the progress, and Warn what doesn't keep the image from running.
	Say, Warn func(string)

	builder string
}

// variant is an image for one platform on its way to one node.
type variant struct {
	node     *shoalv1.NodeInfo
	layout   *archive.Layout
	manifest ocispec.Descriptor
	present  string // the digest of the node's image, if that is this one
}

// Ship builds an image, gives it to one node of each platform and to the managers, and returns its name with its digest. Other
// nodes get it from these when they need it.
func (s *Shipper) Ship(ctx context.Context, image Image, nodes []*shoalv1.NodeInfo) (_ string, err error) {
	if strings.Contains(image.Name, "@") {
		return "", fmt.Errorf("image %s has a digest, so no build can be it: give it a tag", image.Name)
	}
	if s.builder == "" {
		s.builder, err = findBuilder(ctx)
		if err != nil {
			return "", err
		}
	}
	targets, err := s.targets(ctx, image, nodes)
	if err != nil {
		return "", err
	}
	name := image.Name
	has, err := s.Client.Node.ImageParts(rpc.OnNode(ctx, targets[0].GetId()), &shoalv1.ImagePartsRequest{Image: name})
	if connect.CodeOf(err) == connect.CodePermissionDenied {
		name = image.OwnName
		has, err = s.Client.Node.ImageParts(rpc.OnNode(ctx, targets[0].GetId()), &shoalv1.ImagePartsRequest{Image: name})
	}
	if err != nil {
		return "", err
	}
	if len(targets) > 1 {
		has = nil
	}
	var all []*variant
	for i, platform := range image.Platforms {
		v := &variant{node: targets[i], layout: archive.NewLayout()}
		done, err := s.make(ctx, job{Image: image, builder: s.builder, platform: platform, output: s.Output}, name, has, v)
		defer done()
		if err != nil {
			return "", err
		}
		all = append(all, v)
	}
	digest, err := s.send(ctx, name, all)
	if err == nil && !s.DryRun {
		s.spread(ctx, name, all, nodes)
	}
	return name + "@" + digest, err
}

// targets returns a node for each platform: the agent's own, or else a manager, or else a worker.
func (s *Shipper) targets(ctx context.Context, image Image, nodes []*shoalv1.NodeInfo) (out []*shoalv1.NodeInfo, _ error) {
	info, err := s.Client.Local.Info(ctx, &shoalv1.InfoRequest{})
	if err != nil {
		return nil, err
	}
	if len(image.Platforms) == 0 {
		return nil, errors.New("no node runs containers: see 'shoal doctor'")
	}
	rank := func(n *shoalv1.NodeInfo) int {
		return slices.Index([]bool{n.GetRole() == spec.RoleManager && n.GetId() == info.GetNode().GetId(), n.GetRole() == spec.RoleManager, true}, true)
	}
	for _, platform := range image.Platforms {
		fit := readyFor(platform, nodes)
		if len(fit) == 0 {
			return nil, fmt.Errorf("no node of the platform %s is ready to take image %s: see 'shoal node ls'", platform, image.Name)
		}
		out = append(out, slices.MinFunc(fit, func(a, b *shoalv1.NodeInfo) int { return rank(a) - rank(b) }))
	}
	return out, nil
}

func readyFor(platform string, nodes []*shoalv1.NodeInfo) []*shoalv1.NodeInfo {
	want, _ := platforms.Parse(platform) // a wrong one matches no node
	return slices.DeleteFunc(slices.Clone(nodes), func(n *shoalv1.NodeInfo) bool {
		has, _ := platforms.Parse(n.GetPlatform())
		return n.GetStatus() != spec.NodeReady || !n.GetContainers() || has.Architecture != want.Architecture
	})
}

// make builds a variant, and compares it with its node's layers. has is the node's image of that name, or nil. Call done
// when the variant is sent.
func (s *Shipper) make(ctx context.Context, j job, name string, has *shoalv1.ImagePartsResponse, v *variant) (done func(), err error) {
	done = func() {}
	j.dir, err = os.MkdirTemp("", "shoal-build-*")
	if err != nil {
		return done, err
	}
	defer os.RemoveAll(j.dir)
	f, remove, err := archive.Temporary()
	if err != nil {
		return done, err
	}
	s.Say(fmt.Sprintf("Building image %s for %s with %s", j.Name, j.platform, j.builder))
	id, err := j.build(ctx, f)
	if err == nil && id != "" && id == has.GetConfig() {
		v.present = has.GetDigest()
		return remove, nil
	}
	if err == nil && id != "" {
		err = j.save(ctx, id, f)
	}
	if err != nil {
		return remove, err
	}
	built, err := j.read(f)
	if err != nil {
		return remove, err
	}
	if built.Config().String() == has.GetConfig() {
		v.present = has.GetDigest()
		return remove, nil
	}
	former := []string{name}
	if s.DryRun {
		former = nil
	}
	parts, err := archive.Loader{Client: s.Client, Node: v.node.GetId()}.Parts(ctx, built.Layers(), former)
	v.manifest = v.layout.Add(built, parts)
	return remove, err
}

// read returns the image in the builder's archive.
func (j job) read(f *os.File) (none archive.Image, _ error) {
	st, err := f.Stat()
	if err != nil {
		return none, err
	}
	a, err := archive.Open(f, st.Size())
	if err != nil {
		return none, fmt.Errorf("the archive of %s can't be read: %w", j.builder, err)
	}
	images, err := a.Images()
	if err != nil || len(images) == 0 {
		return none, fmt.Errorf("the archive of %s can't be read: %w", j.builder, cmp.Or(err, errors.New("it has no image")))
	}
	if want, _ := platforms.Parse(j.platform); images[0].Platform.Architecture != want.Architecture {
		return none, fmt.Errorf("%s has built for %s, but the nodes need %s: use BuildKit, and a base image that exists for that platform",
			j.builder, platforms.Format(images[0].Platform), j.platform)
	}
	return images[0], nil
}

// send loads the variants into their nodes, and returns the digest of the whole image.
func (s *Shipper) send(ctx context.Context, name string, all []*variant) (digest string, _ error) {
	if all[0].present != "" {
		s.Say("Image " + name + " is unchanged")
		return all[0].present, nil
	}
	var manifests []ocispec.Descriptor
	var layouts []*archive.Layout
	for _, v := range all {
		manifests, layouts = append(manifests, v.manifest), append(layouts, v.layout)
	}
	for _, v := range all {
		top := v.manifest
		if len(all) > 1 {
			top = v.layout.AddList(manifests, layouts)
		}
		digest = top.Digest.String()
		if err := v.layout.Name(top, name); err != nil {
			return "", err
		}
		if err := s.upload(ctx, name, v); err != nil {
			return "", fmt.Errorf("image %s can't be loaded into %s: %w", name, v.node.GetName(), err)
		}
	}
	return digest, nil
}

func (s *Shipper) upload(ctx context.Context, name string, v *variant) error {
	size := func(n int64) string { return units.HumanSizeWithPrecision(float64(n), 3) }
	what := fmt.Sprintf("%s of image %s to %s, which has the other %s", size(v.layout.Size()), name, v.node.GetName(), size(v.layout.Spared))
	if v.layout.Spared == 0 {
		what = fmt.Sprintf("image %s (%s) to %s", name, size(v.layout.Size()), v.node.GetName())
	}
	if s.DryRun {
		s.Say("The deploy would send " + what)
		return nil
	}
	s.Say("Sending " + what)
	told := time.Now()
	loader := archive.Loader{Client: s.Client, Node: v.node.GetId(), Progress: func(sent, total int64) {
		if time.Since(told) > progressEvery {
			told = time.Now()
			s.Say(fmt.Sprintf("%s: sent %s of %s", name, size(sent), size(total)))
		}
	}}
	_, err := loader.Send(ctx, "", v.layout.Size(), v.layout.Write)
	return err
}

// spread gives the image to the other managers, so that it outlives the node that it was sent to.
func (s *Shipper) spread(ctx context.Context, name string, all []*variant, nodes []*shoalv1.NodeInfo) {
	for _, v := range all {
		others := slices.DeleteFunc(readyFor(v.node.GetPlatform(), nodes), func(n *shoalv1.NodeInfo) bool {
			return n.GetRole() != spec.RoleManager || n == v.node
		})
		if len(others) == 0 || v.node.GetRole() != spec.RoleManager {
			continue
		}
		failed, err := s.Client.SpreadImage(ctx, v.node.GetId(), name, others, func(string, string) {})
		for _, e := range failed {
			err = e
		}
		if err != nil {
			s.Warn(fmt.Sprintf("image %s isn't on all managers: %s", name, client.Message(err)))
		}
	}
}
