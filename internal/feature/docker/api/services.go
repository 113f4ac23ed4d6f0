package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
	"github.com/shoalnet/shoal/spec"
)

func (s *Server) networks(ctx context.Context) (docker.Networks, error) {
	list, _, err := s.c.Networks(ctx)
	return docker.NetworksOf(list), err
}

// service finds one, with Docker's words if there is none.
func (s *Server) service(ctx context.Context, ref string) (*shoalv1.Service, error) {
	ss, err := s.c.Services(ctx, ref)
	if err != nil {
		return nil, absent(err, "service %s not found", ref)
	}
	if len(ss) != 1 {
		return nil, status(http.StatusNotFound, "service %s not found", ref)
	}
	return ss[0], nil
}

func modeOf(s *shoalv1.Service) string { return cmp.Or(s.GetSpec().GetMode(), spec.ModeReplicated) }

func (s *Server) serviceList(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "id", "label", "mode", "name", "runtime")
	if err != nil {
		return err
	}
	all, err := s.c.Services(r.Context())
	if err != nil {
		return err
	}
	nets, err := s.networks(r.Context())
	if err != nil {
		return err
	}
	out := []swarm.Service{}
	for _, v := range all {
		if !f.prefix("id", v.Id) || !f.prefix("name", v.GetSpec().GetName()) || !f.labels("label", v.GetSpec().GetLabels()) || !f.is("mode", modeOf(v)) || !f.is("runtime", "container") {
			continue
		}
		d, err := docker.Service(v, nets)
		if err != nil { // one odd value spoils no list
			s.log.Warn("Docker's API: can't convert a service", "service", v.GetSpec().GetName(), "error", err)
			continue
		}
		if flag(r, "status") {
			d.ServiceStatus = docker.ServiceStatus(v)
		}
		out = append(out, d)
	}
	noteListed(r.Context(), out)
	return ok(w, out)
}

func (s *Server) serviceInspect(w http.ResponseWriter, r *http.Request) error {
	v, err := s.service(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	nets, err := s.networks(r.Context())
	if err != nil {
		return err
	}
	d, err := docker.Service(v, nets)
	if err != nil {
		return err
	}
	if flag(r, "insertDefaults") {
		// What a client left out of its spec is seen as the managers understand it.
		own, err := api.ToServiceSpec(v.Spec)
		if err != nil {
			return err
		}
		d.Spec = docker.InsertDefaults(own)
	}
	return ok(w, d)
}

// posted reads the spec of a service. Networks stood beside the template before API 1.44.
func posted(r *http.Request) (swarm.ServiceSpec, error) {
	var in struct {
		swarm.ServiceSpec
		Networks []swarm.NetworkAttachmentConfig
	}
	if err := decode(r, &in); err != nil {
		return in.ServiceSpec, err
	}
	if len(in.TaskTemplate.Networks) == 0 {
		in.TaskTemplate.Networks = in.Networks
	}
	return in.ServiceSpec, nil
}

// named puts the networks' IDs in the place of their names, as dockerd does, so that what is
// posted can be compared with what is there. It returns the warnings of [docker.FitAttachments], and the
// refusal of [docker.CheckService].
func (s *Server) named(ctx context.Context, in *swarm.ServiceSpec) (warnings []string, err error) {
	for i, a := range in.TaskTemplate.Networks {
		in.TaskTemplate.Networks[i].Target = containers.NetworkRef(a.Target)
	}
	if r := docker.CheckService(*in); r != nil {
		return nil, badSpec(r)
	}
	found := map[string]*shoalv1.Network{}
	publishes := in.EndpointSpec != nil && len(in.EndpointSpec.Ports) > 0
	in.TaskTemplate.Networks, warnings = docker.FitAttachments(in.TaskTemplate.Networks, publishes, func(ref string) (bool, bool) {
		nets, _, err := s.c.Networks(ctx, ref)
		if len(nets) == 1 {
			found[ref] = nets[0]
		}
		return connect.CodeOf(err) != connect.CodeNotFound, spec.OnLAN(found[ref].GetDriver()) // other errors are met again below
	})
	for i, a := range in.TaskTemplate.Networks {
		n := found[a.Target]
		if n == nil {
			m, err := s.info(ctx)
			if err != nil {
				return nil, err
			}
			if n, err = s.engineOf(m).network(ctx, a.Target); err != nil {
				return nil, err
			}
		}
		in.TaskTemplate.Networks[i].Target = n.Id
	}
	return warnings, nil
}

// auth is the login of a registry that a client sends along; "" if it sent none.
func auth(r *http.Request) string {
	a := r.Header.Get("X-Registry-Auth")
	if a == "e30=" || a == "e30" { // {}
		return ""
	}
	return a
}

func (s *Server) serviceCreate(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	in, err := posted(r)
	if err != nil {
		return err
	}
	if c := in.TaskTemplate.ContainerSpec; c == nil || c.Image == "" {
		return status(http.StatusBadRequest, "ContainerSpec: image reference must be provided")
	}
	in.Name = cmp.Or(in.Name, "svc-"+spec.NewID()[:6])
	fitted, err := s.named(ctx, &in)
	if err != nil {
		return err
	}
	if err := s.checkExternalVolumes(ctx, in, nil); err != nil {
		return err
	}
	sp, warnings, err := docker.ToServiceSpec(in)
	if err != nil {
		return badSpec(err)
	}
	unknown, err := checkServiceLabels(sp, spec.ServiceSpec{})
	if err != nil {
		return err
	}
	warnings = slices.Concat(warnings, fitted, unknown)
	sp.Task.RegistryAuth = auth(r)
	follows := s.registries.namesTag(sp.Task.Image, false)
	if w := s.pin(ctx, nil, &sp.Task); w != "" {
		warnings = append(warnings, w)
	}
	in.TaskTemplate.ContainerSpec.Image = sp.Task.Image
	sp.Docker = docker.Posted(in)
	docker.SetFollowsTag(&sp, follows)
	v, err := s.c.CreateServiceBy(ctx, &shoalv1.CreateServiceRequest{Spec: api.ServiceSpec(sp), Earlier: listed(ctx, spec.StackOf(sp.Labels))})
	if err != nil {
		return serviceTaken(ctx, s.c, badReference(err), sp.Name)
	}
	warnings = slices.Concat(warnings, v.GetWarnings())
	return answer(w, http.StatusCreated, swarm.ServiceCreateResponse{ID: v.Id, Warnings: printable.Lines(warnings)})
}

// badSpec is a spec that makes no sense, unless it asks for what is not there.
func badSpec(err error) error {
	if code, text := statusOf(err); code == http.StatusInternalServerError {
		return status(http.StatusBadRequest, "%s", text)
	}
	return err
}

// badReference gives the refusal of a spec that names a missing secret or config Docker's status 400.
func badReference(err error) error {
	if isStatus(err, http.StatusNotFound) {
		return status(http.StatusBadRequest, "%s", client.Message(err))
	}
	return err
}

func (s *Server) serviceUpdate(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	version, err := strconv.ParseUint(r.FormValue("version"), 10, 64)
	if err != nil {
		return status(http.StatusBadRequest, "invalid service version '%s'", r.FormValue("version"))
	}
	v, err := s.service(ctx, r.PathValue("ref"))
	if err != nil {
		return err
	}
	// The health of backends gives a service new versions with the same spec. The managers know which.
	if v.Version != version && (v.GetOutside() == nil || version < v.GetOutside().GetSameFrom() || version > v.Version || version == 0) {
		return status(http.StatusInternalServerError, outOfSequence)
	}
	req := &shoalv1.UpdateServiceRequest{Ref: v.Id, Version: version}
	var warnings []string
	switch back := r.FormValue("rollback"); back {
	case "previous":
		req.Rollback = true // the body is the present spec
	case "", "none":
		if req.Spec, warnings, err = s.changed(r, v); err != nil {
			return err
		}
	default:
		return status(http.StatusBadRequest, "unrecognized rollback option %s", back)
	}
	updated, err := s.c.UpdateService(ctx, req)
	if isStatus(err, http.StatusNotFound) {
		_, gone := s.service(ctx, v.Id)
		return cmp.Or(gone, badReference(err))
	}
	if err != nil {
		return err
	}
	return ok(w, swarm.ServiceUpdateResponse{Warnings: printable.Lines(append(warnings, updated.GetWarnings()...))})
}

// changed is the spec that a service is to have after what a client posted.
func (s *Server) changed(r *http.Request, v *shoalv1.Service) (*shoalv1.ServiceSpec, []string, error) {
	ctx := r.Context()
	in, err := posted(r)
	if err != nil {
		return nil, nil, err
	}
	fitted, err := s.named(ctx, &in)
	if err != nil {
		return nil, nil, err
	}
	was, err := api.ToServiceSpec(v.Spec)
	if err != nil {
		return nil, nil, err
	}
	if c := in.TaskTemplate.ContainerSpec; c != nil && familiar(c.Image) == familiar(was.Task.Image) {
		c.Image = was.Task.Image // clients shorten the names that they have read
	}
	if err := s.checkExternalVolumes(ctx, in, was.Task.Mounts); err != nil {
		return nil, nil, err
	}
	sp, warnings, err := docker.UpdateServiceSpec(was, in)
	if err != nil {
		return nil, nil, badSpec(err)
	}
	unknown, err := checkServiceLabels(sp, was)
	if err != nil {
		return nil, nil, err
	}
	warnings = slices.Concat(warnings, unknown, docker.ReplacedMounts(was.Task.Mounts, sp.Task.Mounts))
	if sp.Name != was.Name {
		return nil, nil, status(http.StatusNotImplemented, "renaming services is not supported")
	}
	if cmp.Or(sp.Mode, spec.ModeReplicated) != cmp.Or(was.Mode, spec.ModeReplicated) {
		return nil, nil, status(http.StatusNotImplemented, "changing the mode is not supported: create another service")
	}
	if a := auth(r); a != "" {
		sp.Task.RegistryAuth = a
	}
	same := sp.Task.Image == was.Task.Image
	follows := s.registries.namesTag(sp.Task.Image, same && docker.FollowsTag(was))
	if same && follows && replacesTasks(was, sp) {
		sp.Task.Image = repo(sp.Task.Image)
	}
	if sp.Task.Image != was.Task.Image {
		w := s.pin(ctx, v, &sp.Task)
		switch tag := sp.Task.Image; {
		case !client.Pins(was.Task.Image, tag):
		case strings.Contains(tag, "@"): // the same image, in whatever spelling
			sp.Task.Image = was.Task.Image
		case w != "": // rather than replace the tasks
			w = "image " + tag + " could not be accessed on a registry to record its digest. The service keeps the digest that it has."
			sp.Task.Image = was.Task.Image
		}
		if w != "" {
			warnings = append(warnings, w)
		}
		if in.TaskTemplate.ContainerSpec != nil {
			in.TaskTemplate.ContainerSpec.Image = sp.Task.Image
			sp.Docker = docker.Posted(in)
		}
	}
	if !replacesTasks(was, sp) {
		follows = docker.FollowsTag(was) // the note alone must not make a new version
	}
	docker.SetFollowsTag(&sp, follows)
	return api.ServiceSpec(sp), append(warnings, fitted...), nil
}

func (s *Server) serviceRemove(w http.ResponseWriter, r *http.Request) error {
	v, err := s.service(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if err := s.c.RemoveService(r.Context(), v.Id); err != nil {
		return absent(err, "service %s not found", r.PathValue("ref"))
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

// ---- tasks ----

func (s *Server) taskList(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "desired-state", "id", "label", "name", "node", "runtime", "service", "_up-to-date")
	if err != nil {
		return err
	}
	ctx := r.Context()
	tasks, err := s.c.Tasks(ctx, &shoalv1.ListTasksRequest{All: true})
	if err != nil {
		return err
	}
	services, nodes, nets, err := s.around(ctx)
	if err != nil {
		return err
	}
	fresh, whether := f.flag("_up-to-date")
	out, shown := []swarm.Task{}, map[string]swarm.Service{}
	for _, t := range tasks {
		of := services[t.Service]
		if t.Service == "" || of == nil {
			continue // a container that no service has, or what is left of one
		}
		if !f.prefix("id", t.Id) || !f.prefix("name", t.Name, of.GetSpec().GetName()) || !f.labels("label", of.GetSpec().GetLabels()) || !f.is("runtime", "container") ||
			!f.prefix("service", t.Service) && !f.is("service", of.GetSpec().GetName()) || !f.prefix("node", t.Node) && !f.is("node", nodes[t.Node]) ||
			whether && fresh != (t.Revision == of.Revision) {
			continue
		}
		d, err := docker.Task(t, of, nets)
		if err != nil {
			s.log.Warn("Docker's API: can't convert a task", "task", t.Name, "error", err)
			continue
		}
		if f.is("desired-state", desiredWords(d.DesiredState)...) {
			withTemplate(&d, t, of, nets, shown)
			out = append(out, d)
		}
	}
	return ok(w, out)
}

// withTemplate gives a task the settings that only its service has. shown keeps the services that were converted.
func withTemplate(d *swarm.Task, t *shoalv1.Task, of *shoalv1.Service, nets docker.Networks, shown map[string]swarm.Service) {
	v, known := shown[t.Service]
	if !known && of != nil {
		v, _ = docker.Service(of, nets) // the task is worth showing without them
		shown[t.Service] = v
	}
	template := v.Spec.TaskTemplate
	if t.Revision != of.GetRevision() && v.PreviousSpec != nil {
		template = v.PreviousSpec.TaskTemplate
	}
	d.Spec.Placement, d.Spec.RestartPolicy = template.Placement, template.RestartPolicy
}

// desiredWords are the words by which clients ask for tasks of a desired state.
func desiredWords(d swarm.TaskState) []string {
	if d == swarm.TaskStateComplete { // of jobs, which run
		return []string{"complete", "running"}
	}
	return []string{string(d)}
}

// around is what tasks are shown with: services by ID, names of nodes, networks.
func (s *Server) around(ctx context.Context) (map[string]*shoalv1.Service, client.Names, docker.Networks, error) {
	list, err := s.c.Services(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	services := map[string]*shoalv1.Service{}
	for _, v := range list {
		services[v.Id] = v
	}
	_, nodes, err := s.c.Nodes(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	nets, err := s.networks(ctx)
	return services, nodes, nets, err
}

// task finds a task of a service, by its ID or the beginning of it, or its name.
func (s *Server) task(ctx context.Context, ref string) (*shoalv1.Task, error) {
	ts, err := s.c.Tasks(ctx, &shoalv1.ListTasksRequest{Refs: []string{ref}, All: true})
	// 'docker inspect' tries tasks last. It must not find a single container there that its name doesn't mean on this node.
	if isStatus(err, http.StatusBadRequest) || len(ts) == 1 && ts[0].GetService() == "" && ts[0].GetId() != ref {
		if _, hidden := s.container(ctx, ref); isStatus(hidden, http.StatusNotFound) {
			ts, err = nil, nil
		}
	}
	if err != nil || len(ts) != 1 {
		return nil, cmp.Or(absent(err, "task %s not found", ref), status(http.StatusNotFound, "task %s not found", ref))
	}
	return ts[0], nil
}

func (s *Server) taskInspect(w http.ResponseWriter, r *http.Request) error {
	t, err := s.task(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	services, _, nets, err := s.around(r.Context())
	if err != nil {
		return err
	}
	d, err := docker.Task(t, services[t.Service], nets)
	if err != nil {
		return err
	}
	withTemplate(&d, t, services[t.Service], nets, map[string]swarm.Service{})
	return ok(w, d)
}

// compact is a value on one line.
func compact(v any) []byte { b, _ := json.Marshal(v); return append(b, '\n') }
