package api

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
	"github.com/shoalnet/shoal/spec"
)

// createRequest has a field that Docker's API had up to version 1.43.
type createRequest struct {
	container.CreateRequest
	MacAddress network.HardwareAddr
}

// containerCreate makes a task on this node, which 'docker start' starts.
func (s *Server) containerCreate(w http.ResponseWriter, r *http.Request) error {
	var in createRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	if in.Config == nil {
		return status(http.StatusBadRequest, "config cannot be empty in order to create a container")
	}
	in.nameBuiltIns()
	ctx := r.Context()
	posted, req, warnings, err := s.toCreate(ctx, in, strings.TrimPrefix(r.FormValue("name"), "/"))
	if err != nil {
		return err
	}
	elsewhere, err := checkVolumes(ctx, s.c, req)
	if err != nil {
		return err
	}
	warnings = append(warnings, elsewhere...)
	if text := otherPlatform(r); text != "" {
		warnings = append(warnings, text)
	}
	e, err := s.engine(ctx)
	if err != nil {
		return err
	}
	var whole bool
	req.Docker, whole = posted.Encode()
	if !whole {
		warnings = append(warnings, "the configuration is too long to keep: inspect will show it in other words")
	}
	t, err := e.CreateTask(ctx, req)
	if err != nil {
		return s.nameTaken(ctx, notImage(err), req.GetName())
	}
	if err := s.arrived(ctx, t); err != nil {
		return err
	}
	return answer(w, http.StatusCreated, container.CreateResponse{ID: t.GetId(), Warnings: append([]string{}, printable.Lines(warnings)...)})
}

// arrived waits until this node has a new container, and has made its files and volumes.
func (s *Server) arrived(ctx context.Context, t *shoalv1.Task) error {
	for end, pause := time.Now().Add(showTime), firstLook; ; pause = min(2*pause, lookEvery) {
		own, err := containersOf(ctx, s.c, "", t.GetId())
		c, there := containers.Exactly(own, t.GetId())
		switch {
		case err != nil:
			return err
		case there && (c.Life.GetSettled() || c.GetRun() > 0 || c.Status() == container.StateRemoving):
			return nil
		case there: // it may take long to fill a volume
			end = time.Now().Add(askTime)
		case time.Now().After(end):
			return status(http.StatusServiceUnavailable, "container %s: %v", t.GetName(), client.ErrUnconfirmed)
		}
		if !sleep.For(ctx, pause) {
			return ctx.Err()
		}
	}
}

// toCreate returns what a container keeps of a request, and the task to ask the managers for.
func (s *Server) toCreate(
	ctx context.Context, in createRequest, name string,
) (posted containers.Posted, req *shoalv1.CreateTaskRequest, warnings []string, err error) {
	imageName, err := s.imageNamed(ctx, in.Image)
	if err != nil {
		return posted, nil, nil, err
	}
	if err := spec.ValidateImage(imageName); err != nil {
		return posted, nil, nil, status(http.StatusBadRequest, "invalid reference format: %v", err)
	}
	image, id, err := s.imageConfig(ctx, imageName)
	if err != nil {
		return posted, nil, nil, err
	}
	h := cmp.Or(in.HostConfig, &container.HostConfig{})
	if h.PidsLimit != nil && *h.PidsLimit <= 0 {
		h.PidsLimit = nil
	}
	config := docker.WithImage(*in.Config, image)
	if len(config.Entrypoint)+len(config.Cmd) == 0 {
		return posted, nil, nil, status(http.StatusBadRequest, "no command specified: the image has none")
	}
	if h.NetworkMode.IsContainer() {
		// Its ports and its host name are the other's. So what inspect shows can be posted back.
		config.ExposedPorts = in.ExposedPorts
		if other, err := s.container(ctx, h.NetworkMode.ConnectedContainer()); err == nil && config.Hostname == other.Life.GetHostname() {
			config.Hostname = ""
		}
	}
	if host, _ := os.Hostname(); h.NetworkMode.IsHost() && !h.UTSMode.IsHost() && spec.ValidateHostname(host) == nil {
		config.Hostname = cmp.Or(config.Hostname, host)
	}
	posted = containers.Posted{
		Config: containers.WithRestOfImage(config, image), HostConfig: h, Endpoints: endpointsOf(in, h), ImageID: id,
	}
	config.Image = imageName
	asked, own := *h, ownCgroupns()
	if h.CgroupnsMode = cmp.Or(h.CgroupnsMode, own); asked.CgroupnsMode == own {
		asked.CgroupnsMode = "" // it needs no warning
	}
	run, warnings, err := docker.ToRun(container.CreateRequest{
		Config: &config, HostConfig: &asked, NetworkingConfig: &network.NetworkingConfig{EndpointsConfig: posted.Endpoints},
	})
	if err != nil {
		return posted, nil, nil, badInput(err)
	}
	unknown, err := checkContainerLabels(in.Labels, image.Labels)
	if err != nil {
		return posted, nil, nil, err
	}
	req, err = s.toTask(ctx, run, h, name)
	return posted, req, append(warnings, unknown...), notImage(err)
}

// ownCgroupns returns the control group namespace that containers have on this node.
func ownCgroupns() container.CgroupnsMode {
	if cgroup.Mounted() == 2 {
		return container.CgroupnsModePrivate
	}
	return container.CgroupnsModeHost
}

// endpointsOf returns the settings of a container's networks, without those that Docker ignores.
func endpointsOf(in createRequest, h *container.HostConfig) map[string]*network.EndpointSettings {
	out := map[string]*network.EndpointSettings{}
	if mode := h.NetworkMode; mode.IsHost() || mode.IsNone() || mode.IsContainer() {
		return out
	}
	if in.NetworkingConfig != nil {
		maps.Copy(out, in.NetworkingConfig.EndpointsConfig)
	}
	first := cmp.Or(string(h.NetworkMode), "default")
	if first == "default" && out[first] == nil {
		first = containers.Bridge
	}
	if len(in.MacAddress) > 0 && (len(out) == 0 || out[first] != nil) {
		out[first] = cmp.Or(out[first], &network.EndpointSettings{})
		out[first].MacAddress = in.MacAddress
	}
	return out
}

// toTask returns the request for a container of this node.
func (s *Server) toTask(ctx context.Context, run docker.Run, h *container.HostConfig, name string) (*shoalv1.CreateTaskRequest, error) {
	e, err := s.engine(ctx)
	if err != nil {
		return nil, err
	}
	if run.ShareWith != "" {
		err = s.share(ctx, &run)
	} else if run.PublishAll {
		err = publishExposed(&run)
	}
	if err != nil {
		return nil, err
	}
	if err := findNamespaceOwners(ctx, s.container, &run.Task, h); err != nil {
		return nil, err
	}
	if len(run.Networks) == 0 && run.Task.NetworkOf == "" {
		run.Networks = []spec.NetworkAttachment{{Network: spec.DefaultNetwork}}
	}
	onBridge := len(run.Networks) == 0 || run.Networks[0].Network == spec.DefaultNetwork
	for i, a := range run.Networks {
		if a.Network == spec.DefaultNetwork { // Docker's other name for it
			a.Network = containers.Bridge
		}
		if run.Networks[i].Network, err = e.networkOf(ctx, e.id(), a.Network); err != nil {
			return nil, err
		}
	}
	// Only links on the network bridge set variables, and need their target to exist.
	var legacy, others []string
	for i, l := range run.Task.Links {
		if i < len(h.Links) && onBridge {
			legacy = append(legacy, containers.Link(l))
		} else {
			others = append(others, containers.Link(l))
		}
	}
	// The volumes of other containers go before anonymous ones.
	var anonymous []spec.Mount
	run.Task.Links, run.Task.Mounts = legacy, slices.DeleteFunc(run.Task.Mounts, func(m spec.Mount) bool {
		is := m.Type == spec.MountVolume && m.Source == "" && len(run.VolumesFrom) > 0
		if is {
			anonymous = append(anonymous, m)
		}
		return is
	})
	req := &shoalv1.CreateTaskRequest{
		Name: name, Node: e.id(), Later: true, Spec: api.TaskSpec(run.Task),
		Networks: api.NetworkAttachments(run.Networks), Ports: api.Ports(run.Ports),
	}
	if err := e.VolumesFrom(ctx, req, run.VolumesFrom); err != nil {
		return nil, badInput(err)
	}
	own := req.GetSpec().GetContainer()
	for _, m := range api.Container(spec.Container{Image: own.GetImage(), Mounts: anonymous}).GetMounts() {
		if !slices.ContainsFunc(own.GetMounts(), func(o *shoalv1.Mount) bool { return o.GetTarget() == m.GetTarget() }) {
			own.Mounts = append(own.Mounts, m)
		}
	}
	if len(legacy) > 0 {
		req.Name = cmp.Or(name, "task-"+spec.NewID()[:6])
		if err := s.link(ctx, e, req); err != nil {
			return nil, badInput(err)
		}
	}
	req.Spec.Links = append(req.Spec.Links, others...)
	return req, nil
}

// link gives a new container the variables of its links. A container of this node comes before a service of its name.
func (s *Server) link(ctx context.Context, e engine, req *shoalv1.CreateTaskRequest) error {
	named := slices.Clone(req.GetSpec().GetLinks())
	for i, l := range named {
		target, alias := spec.ParseLink(l)
		c, err := s.container(ctx, target)
		if err == nil && c.GetNode() == e.id() {
			req.Spec.Links[i] = c.GetId() + ":" + alias
		} else if err != nil && isManager(e.info) {
			if _, noService := s.service(ctx, target); noService != nil {
				return status(http.StatusBadRequest, "link %s: %v", l, err)
			}
		}
	}
	err := e.Link(ctx, req.GetSpec(), req.GetName(), req.GetNetworks())
	req.Spec.Links = named // a link outlasts the removal of its target
	return err
}

// nameTaken gives the error about a name that another container has Docker's words.
func (s *Server) nameTaken(ctx context.Context, err error, name string) error {
	if connect.CodeOf(err) != connect.CodeAlreadyExists {
		return err
	}
	other, findErr := s.container(ctx, name)
	if findErr != nil || other.GetName() != name {
		return err
	}
	return status(http.StatusConflict, "Conflict. The container name %q is already in use by container %q. You have to "+
		"remove (or rename) that container to be able to reuse that name.", "/"+name, other.GetId())
}

// badInput is an error of what a client asks for.
func badInput(err error) error {
	if code, _ := statusOf(err); code == http.StatusInternalServerError {
		return status(http.StatusBadRequest, "%s", err)
	}
	return err
}

// imageConfig is what an image of this node says of its containers, and its ID. If it isn't here,
// the error has the words after which clients pull it and ask again.
func (s *Server) imageConfig(ctx context.Context, name string) (container.Config, string, error) {
	resp, err := s.c.Node.ImageInspect(ctx, &shoalv1.ImageInspectRequest{Image: name})
	if err != nil {
		if last := name[strings.LastIndexByte(name, '/')+1:]; !strings.ContainsAny(last, ":@") {
			name += ":latest"
		}
		return container.Config{}, "", absent(err, "No such image: %s", name)
	}
	var image struct{ Config container.Config }
	if err := json.Unmarshal(resp.Config, &image); err != nil {
		return container.Config{}, "", fmt.Errorf("configuration of image %s: %w", name, err)
	}
	return image.Config, resp.GetImage().GetDigest(), nil
}

// publishExposed publishes what an image and its user expose, but for what is published
// anyway, on free ports of the node.
func publishExposed(run *docker.Run) error {
	all, err := client.ParsePublishes(run.Task.Expose, spec.PortHost)
	if err != nil {
		return badInput(err)
	}
	slices.SortFunc(all, func(a, b spec.Port) int {
		return cmp.Or(cmp.Compare(a.Target, b.Target), cmp.Compare(a.Protocol, b.Protocol))
	})
	for _, p := range slices.Compact(all) {
		if !slices.ContainsFunc(run.Ports, func(o spec.Port) bool { return o.Target == p.Target && o.Protocol == p.Protocol }) {
			run.Ports = append(run.Ports, p)
		}
	}
	return nil
}

// share has a container use the network of another one of this node.
func (s *Server) share(ctx context.Context, run *docker.Run) error {
	if len(run.Ports) > 0 || run.PublishAll {
		return status(http.StatusBadRequest, "%v", spec.ErrSharingPorts)
	}
	if err := run.Task.CheckSharing(); err != nil {
		return status(http.StatusBadRequest, "%v", err)
	}
	other, err := s.container(ctx, run.ShareWith)
	if err != nil {
		return err
	}
	run.Task.NetworkOf = other.Id
	return nil
}
