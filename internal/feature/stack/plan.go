package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/routes/certpem"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/rollout"
	"github.com/shoalnet/shoal/spec"
)

// When images' digests are asked for, in the words of 'docker stack deploy --resolve-image'.
const (
	ResolveAlways  = "always"
	ResolveChanged = "changed" // if the file names another image than the service was deployed with
	ResolveNever   = "never"
)

// Settings of a deployment.
type Settings struct {
	Prune   bool   // remove services that the stack has and the files lack
	Resolve string // ResolveAlways if empty
	// Auth finds the login of an image's registry, which is sent along. Nil: none is.
	Auth func(image string) (string, error)
	// Import leaves what exists as it is, and passes over what can't be made.
	Import bool
	// EndCompose accepts files that were read without [Options.Compose] for a stack that was deployed with it.
	EndCompose bool
}

// What a [Change] does.
const (
	Create = "create"
	Update = "update"
	Remove = "remove"
	Keep   = "keep"
	Skip   = "skip" // it can't be made
)

// Change is what becomes of one object.
type Change struct {
	Action string   `json:"action"`
	Kind   string   `json:"kind"` // node, network, secret, config or service
	Name   string   `json:"name"`
	Fields []string `json:"fields,omitempty"` // what an update changes, or why an object is passed over
	// ReplacesTasks is set if the managers say that an update replaces the service's tasks.
	ReplacesTasks bool `json:"replaces_tasks,omitempty"`
}

// Plan is what a deployment changes, in order.
type Plan struct {
	Changes  []Change
	Warnings []string

	c        *client.Client
	objects  *Objects
	settings Settings
	labels   map[string]Node // by name
	node     string          // ID of the node whose agent is asked
	level    int             // the cluster's feature level
	images   map[string]resolved
	version  uint64 // of the stack's history, before the plan looked at the cluster
	again    func(context.Context) (*Plan, error)

	versions map[object]*shoalv1.Blob // the new versions of secrets and configs, without data
	services map[string]*servicePlan  // by name
	order    []*servicePlan           // dependencies first
	pruned   map[string]*shoalv1.Service
	first    []string // pruned services that are removed before anything is created

	disks *disks
	homes map[string]placement // of a Compose project's services: see composenode.go
}

// object identifies the object of a Change.
type object struct{ kind, name string }

// servicePlan is what becomes of one service.
type servicePlan struct {
	name string
	file *Service         // nil: it isn't in the files, and only gets new versions of secrets and configs
	is   *shoalv1.Service // nil: it is new
	want spec.ServiceSpec

	fields  []string // see Change
	updated bool     // its spec is sent to the managers
	retried bool     // its failed replicas are started again
	needs   []rollout.Need
	takes   []portMove // see handover.go
	follows []string   // pruned services that must have ended before it starts
}

func (v *servicePlan) change() Change {
	ch := Change{Action: Keep, Kind: "service", Name: v.name, Fields: v.fields}
	if v.is == nil {
		ch.Action = Create
	} else if v.updated || v.retried {
		ch.Action = Update
	}
	return ch
}

// cluster is what is there.
type cluster struct {
	nodes    map[string]*shoalv1.NodeInfo // by name, as the others
	networks map[string]*shoalv1.Network
	secrets  map[string]*shoalv1.Blob
	configs  map[string]*shoalv1.Blob
	services map[string]*shoalv1.Service
}

func (c cluster) blobs(kind spec.BlobKind) map[string]*shoalv1.Blob {
	if kind == spec.KindSecret {
		return c.secrets
	}
	return c.configs
}

func byName[T any](list []T, name func(T) string) map[string]T {
	out := map[string]T{}
	for _, v := range list {
		out[name(v)] = v
	}
	return out
}

// networksByName returns the networks that names mean on a node. A network of the whole cluster comes first, and then the
// node's own bridge. A name never means a bridge that a worker has made.
func networksByName(all []*shoalv1.Network, node string) map[string]*shoalv1.Network {
	all = slices.DeleteFunc(slices.Clone(all), (*shoalv1.Network).GetByWorker)
	rank := func(n *shoalv1.Network) int { return slices.Index([]string{node, ""}, n.GetNode()) }
	slices.SortStableFunc(all, func(a, b *shoalv1.Network) int { return rank(a) - rank(b) })
	return byName(all, (*shoalv1.Network).GetName)
}

func look(ctx context.Context, c *client.Client, node string) (out cluster, err error) {
	nets, _, err := c.Networks(ctx)
	if err != nil {
		return out, err
	}
	nodes, _, err := c.Nodes(ctx)
	if err != nil {
		return out, err
	}
	out.nodes = byName(nodes, (*shoalv1.NodeInfo).GetName)
	services, err := c.Services(ctx)
	if err != nil {
		return out, err
	}
	out.networks = networksByName(nets, node)
	out.services = byName(services, func(s *shoalv1.Service) string { return s.GetSpec().GetName() })
	for _, k := range []struct {
		kind spec.BlobKind
		into *map[string]*shoalv1.Blob
	}{{spec.KindSecret, &out.secrets}, {spec.KindConfig, &out.configs}} {
		blobs, err := c.Blobs(ctx, k.kind)
		if err != nil {
			return out, err
		}
		*k.into = byName(blobs, (*shoalv1.Blob).GetName)
	}
	return out, nil
}

// NewPlan compares objects with what the cluster has, and has the managers check the changes. It
// changes nothing. It fails if something is missing or in the way, and then names all of that.
func NewPlan(ctx context.Context, c *client.Client, o *Objects, s Settings) (*Plan, error) {
	p, err := newPlan(ctx, c, o, s)
	return p, p.withoutSecrets(err)
}

func newPlan(ctx context.Context, c *client.Client, o *Objects, s Settings) (*Plan, error) {
	p := &Plan{c: c, objects: o, settings: s, images: map[string]resolved{}, versions: map[object]*shoalv1.Blob{},
		services: map[string]*servicePlan{}, pruned: map[string]*shoalv1.Service{}}
	info, err := c.Local.Info(ctx, &shoalv1.InfoRequest{})
	if err != nil {
		return nil, err
	}
	p.node, p.level = info.GetNode().GetId(), int(info.ClusterLevel)
	asked := o
	p.again = func(ctx context.Context) (*Plan, error) { return NewPlan(ctx, c, asked, s) }
	if p.recorded() && p.level >= levels.V1_2 {
		_, p.version, err = p.lastDeploy(ctx)
		if err != nil {
			return nil, err
		}
	}
	now, err := look(ctx, c, p.node)
	if err != nil {
		return nil, err
	}
	if err := p.checkReading(now); err != nil {
		return p, err
	}
	p.sendProjectFiles(now)
	if err := p.findHomes(ctx, now); err != nil {
		return p, err
	}
	p.disks = newDisks(c, now, p.node)
	if err := p.fitLocalMounts(ctx, now); err != nil {
		return p, err
	}
	o = p.objects
	var errs []error
	if o.file != nil {
		errs = append(errs, o.file.checkExternalGuards(o.Stack, now))
	}
	add := func(ch Change, err error) {
		switch {
		case err != nil && s.Import:
			ch.Action, ch.Fields = Skip, []string{strings.TrimPrefix(client.Message(err), ch.Kind+" "+ch.Name+": ")}
		case err != nil:
			errs = append(errs, err)
			return
		}
		p.Changes = append(p.Changes, ch)
	}
	p.labels = byName(o.Nodes, func(n Node) string { return n.Name })
	for _, n := range o.Nodes {
		add(now.labelled(n))
	}
	for _, n := range o.Needs {
		errs = append(errs, now.has(n))
	}
	if s.Import {
		p.fit(now)
	}
	for _, n := range o.Networks {
		add(p.network(n, now.networks[n.Name]))
	}
	for _, b := range o.Blobs {
		add(p.blob(ctx, b, now))
	}
	p.keepGuards(now)
	for i, v := range o.Services {
		if err := p.plan(ctx, &o.Services[i], now); err != nil {
			add(Change{Kind: "service", Name: v.Spec.Name}, err)
		}
	}
	errs = append(errs, p.others(ctx, now), p.dependencies(), p.checkVolumes(ctx, now), p.checkRunningValues(now),
		p.checkGuests(ctx, now), p.checkWriters(now), p.checkEmptyData(ctx))
	if joined(errs...) == nil { // each service has its routes
		errs = append(errs, p.checkGuards(now))
	}
	if err := joined(errs...); err != nil {
		return p, err
	}
	p.handOver(now)
	p.arrange()
	return p, p.check(ctx, now)
}

// others plans for the services that aren't in the files. They are pruned, or get the current
// versions of the secrets and configs of the files.
func (p *Plan) others(ctx context.Context, now cluster) error {
	if p.settings.Import {
		return nil
	}
	wanted := byName(p.objects.Services, func(s Service) string { return s.Spec.Name })
	current, owns := p.current(now), p.c.Owns(ctx)
	for _, name := range slices.Sorted(maps.Keys(now.services)) {
		is := now.services[name]
		if _, ok := wanted[name]; ok || is.GetSpec().GetLabels()[spec.LabelOneOff] != "" {
			continue
		}
		prunes := p.settings.Prune && !p.objects.skips(name)
		if (prunes || p.objects.former.removes(name)) && is.GetSpec().GetLabels()[LabelStack] == p.objects.Stack {
			p.pruned[name] = is
			continue
		}
		edit := client.EditService(is)
		if !edit.UseVersions(current) {
			continue
		}
		if !owns(is.GetSpec().GetLabels()) {
			p.Warnings = append(p.Warnings, keepsVersions(name, is.GetSpec().GetLabels()))
			continue
		}
		was, err := api.ToServiceSpec(is.Spec)
		want, other := api.ToServiceSpec(edit.Spec)
		if err := cmp.Or(err, other); err != nil {
			return fmt.Errorf("service %s: %w", name, err)
		}
		p.add(&servicePlan{name: name, is: is, want: want, updated: true, fields: now.differences(was, want)})
	}
	return nil
}

// current returns the current versions of the files' secrets and configs.
func (p *Plan) current(now cluster) (out []*shoalv1.Blob) {
	for _, b := range p.objects.Blobs {
		if is := now.blobs(b.Kind)[b.Name]; is != nil {
			out = append(out, is)
		}
	}
	return out
}

func (p *Plan) add(v *servicePlan) {
	p.services[v.name] = v
	p.order = append(p.order, v)
}

// conditions maps the conditions of depends_on.
var conditions = map[string]rollout.Condition{
	ConditionStarted: rollout.Started, ConditionHealthy: rollout.Healthy, ConditionCompleted: rollout.Completed,
}

// dependencies gives each service its needs. It fails if a condition can never be met.
func (p *Plan) dependencies() error {
	var errs []error
	for _, v := range p.order {
		for _, d := range p.objects.DependsOn[v.name] {
			other := p.services[d.Service]
			if other == nil || v.file == nil {
				continue // it has an error of its own
			}
			if d.Condition == ConditionCompleted && other.want.Scheduled() {
				errs = append(errs, v.file.located(fmt.Errorf("depends_on waits until %s has completed, but that job runs only at "+
					"the times of its schedule: remove the dependency, or the schedule", other.name)))
			}
			if d.Condition == ConditionCompleted && other.want.Restarts(spec.TaskComplete) {
				errs = append(errs, v.file.located(fmt.Errorf("depends_on waits until %[1]s has completed, but %[1]s is "+
					"restarted whenever it ends: give %[1]s 'deploy: {mode: replicated-job}', or the restart_policy "+
					"condition none or on-failure", other.name)))
			}
			v.needs = append(v.needs, rollout.Need{Service: d.Service, Condition: conditions[d.Condition], Optional: d.Optional})
		}
	}
	p.awaitAuth()
	return errors.Join(errs...)
}

// arrange sorts the services by their needs, and appends their Changes.
func (p *Plan) arrange() {
	var units []rollout.Unit
	for _, v := range p.order {
		units = append(units, rollout.Unit{Name: v.name, Needs: v.needs})
	}
	listed := map[string]bool{}
	remove := func(names []string) {
		for _, name := range names {
			if !listed[name] {
				listed[name] = true
				p.Changes = append(p.Changes, Change{Action: Remove, Kind: "service", Name: name})
			}
		}
	}
	remove(p.first)
	for i, u := range rollout.Ordered(units) {
		p.order[i] = p.services[u.Name]
		remove(p.order[i].follows)
		p.Changes = append(p.Changes, p.order[i].change())
	}
	remove(slices.Sorted(maps.Keys(p.pruned)))
}

// existing is whether something is to be made, or is there. What another made under its name
// is in the way.
func (p *Plan) existing(kind, name string, exists bool, labels map[string]string) (Change, error) {
	ch := Change{Action: Create, Kind: kind, Name: name}
	if !exists {
		return ch, nil
	}
	ch.Action = Keep
	if owner := labels[LabelStack]; p.objects.Stack != "" && owner != p.objects.Stack {
		whose := "belongs to no stack"
		if owner != "" {
			whose = "belongs to stack " + owner
		}
		if kind == "service" {
			return ch, fmt.Errorf("%s %s exists and %s: remove it, or deploy under another name", kind, name, whose)
		}
		return ch, fmt.Errorf("%s %s exists and %s: write 'external: true' to use it, or give it another name", kind, name, whose)
	}
	return ch, nil
}

// has tells whether something is there that the stack needs.
func (c cluster) has(n Need) error {
	ok, how := false, ""
	switch n.Kind {
	case "network":
		_, ok = c.networks[n.Name]
		ok, how = ok || !known(n.Name), advice.CreateNetwork.For(n.Name)
	case string(spec.KindSecret):
		_, ok = c.secrets[n.Name]
		how = advice.CreateBlob.For(spec.KindSecret, n.Name)
	default:
		_, ok = c.configs[n.Name]
		how = advice.CreateBlob.For(spec.KindConfig, n.Name)
	}
	if ok {
		return nil
	}
	at := ""
	if n.Place != "" {
		at = n.Place + ": "
	}
	return fmt.Errorf("%s%s %s does not exist: create it with %s", at, n.Kind, n.Name, how)
}

// blob compares a secret or config with the one that is there. A new version takes the place of
// the present one in now.
func (p *Plan) blob(ctx context.Context, b Blob, now cluster) (Change, error) {
	if p.objects.former != nil {
		return p.formerBlob(ctx, b, now)
	}
	is := now.blobs(b.Kind)[b.Name]
	ch, err := p.existing(string(b.Kind), b.Name, is != nil, is.GetLabels())
	if p.isCertificate(b.message()) {
		if w := certpem.ChainWarning(b.Data); w != "" {
			p.Warnings = append(p.Warnings, "secret "+b.Name+": "+w)
		}
	}
	switch {
	case err != nil || b.Hidden && is != nil:
		return ch, err
	case b.Hidden:
		return ch, fmt.Errorf("its value can't be read: create it with '%s', and import again", createLine(b))
	}
	if err := api.ToBlob(b.message()).Validate(); err != nil || is == nil {
		return ch, err
	}
	if same, err := p.hasData(ctx, is, b); err != nil {
		return ch, err
	} else if !same {
		ch.Fields = append(ch.Fields, "data")
	}
	if is.Templating != b.Template {
		ch.Fields = append(ch.Fields, "template driver")
	}
	switch {
	case len(ch.Fields) == 0:
	case p.settings.Import:
		return ch, fmt.Errorf("it has other data here: to replace them, use %s", advice.ReplaceBlob.For(b.Kind, b.Name))
	default:
		resp, err := p.c.Control.ReplaceBlob(ctx, &shoalv1.ReplaceBlobRequest{Blob: b.message(), DryRun: true})
		if err != nil {
			return ch, err
		}
		now.blobs(b.Kind)[b.Name], p.versions[object{ch.Kind, ch.Name}] = resp.Blob, resp.Blob
	}
	if !maps.Equal(is.Labels, b.Labels) && !p.settings.Import {
		ch.Fields = append(ch.Fields, "labels")
	}
	if len(ch.Fields) > 0 {
		ch.Action = Update
	}
	return ch, nil
}

// hasData reports whether a secret or config has the data of b. The managers compare the data, which they show to
// nobody. They change nothing, because the labels are the same.
func (p *Plan) hasData(ctx context.Context, is *shoalv1.Blob, b Blob) (bool, error) {
	req := &shoalv1.UpdateBlobRequest{Kind: string(b.Kind), Ref: is.Id, Labels: is.Labels, Data: b.Data}
	_, err := p.c.Control.UpdateBlob(ctx, req)
	if connect.CodeOf(err) == connect.CodeInvalidArgument {
		return false, nil
	}
	return err == nil, err
}

func (b Blob) message() *shoalv1.Blob {
	return &shoalv1.Blob{Kind: string(b.Kind), Name: b.Name, Labels: b.Labels, Data: b.Data, Templating: b.Template}
}

// plan adds a service of the files.
func (p *Plan) plan(ctx context.Context, file *Service, now cluster) error {
	v := &servicePlan{name: file.Spec.Name, file: file, is: now.services[file.Spec.Name]}
	_, err := p.existing("service", v.name, v.is != nil, v.is.GetSpec().GetLabels())
	if err != nil {
		return err
	}
	if p.settings.Import {
		if v.is != nil {
			p.add(v)
			return nil
		}
		if err := p.lacks(*file, now); err != nil {
			return err
		}
	}
	var warnings []string
	if v.want, warnings, err = p.service(ctx, *file, now); err != nil {
		return err
	}
	p.Warnings = append(p.Warnings, warnings...)
	if v.updated = true; v.is != nil {
		was, err := api.ToServiceSpec(file.deployed(v.is).Spec)
		if err != nil {
			return err
		}
		v.want.KeepEncryptedFirst(&was, now.network)
		v.fields = slices.Concat(now.differences(was, v.want), file.canaryChanges(v.is), v.readingChanges())
		v.updated = len(v.fields) > 0
		p.warnOfMergedPorts(v, was.Ports)
		if err := p.retry(ctx, v); err != nil {
			return err
		}
	}
	p.add(v)
	return nil
}

// retry plans another attempt for a service that the managers have given up on: the cause may be
// gone by now, and otherwise the deploy fails again.
func (p *Plan) retry(ctx context.Context, v *servicePlan) error {
	if u := api.ToUpdateStatus(v.is.UpdateStatus); u.Paused() && !v.updated {
		v.updated, v.fields = true, []string{"resumes: " + u.Message}
	}
	if v.is.GetStopped() && p.objects.former == nil {
		v.retried, v.fields = true, append(v.fields, "starts: it is stopped")
		return nil
	}
	if v.want.Job() && p.objects.former != nil {
		return nil // a rollback runs no job
	}
	if v.want.Scheduled() || v.want.Job() && v.is.Completed == v.is.ToComplete ||
		!v.want.Job() && int(v.is.Running) >= client.Desired(v.is) {
		return nil
	}
	failed, err := p.givenUp(ctx, v.name)
	if v.retried = len(failed) > 0; v.retried {
		v.fields = append(v.fields, fmt.Sprintf("runs again: task %s failed: %s", failed[0].Name, failed[0].GetStatus().GetMessage()))
	}
	return err
}

// givenUp returns the failed tasks of a service that are not restarted.
func (p *Plan) givenUp(ctx context.Context, name string) ([]*shoalv1.Task, error) {
	is, err := p.find(ctx, name)
	if is == nil {
		return nil, err
	}
	tasks, err := p.c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: is.Id, All: true})
	return client.GivenUp(is, tasks), err
}

// find returns the service of exactly this name, or nil.
func (p *Plan) find(ctx context.Context, name string) (*shoalv1.Service, error) {
	switch is, err := p.c.Services(ctx, name); {
	case err == nil && len(is) == 1 && is[0].GetSpec().GetName() == name:
		return is[0], nil
	case err == nil || connect.CodeOf(err) == connect.CodeNotFound:
		return nil, nil
	default:
		return nil, err
	}
}

// Changed tells whether there is anything to do.
func (p *Plan) Changed() bool {
	return slices.ContainsFunc(p.Changes, func(c Change) bool { return c.Action != Keep && c.Action != Skip })
}

// service is the spec that a service is to have.
func (p *Plan) service(ctx context.Context, v Service, now cluster) (out spec.ServiceSpec, warnings []string, err error) {
	is := v.deployed(now.services[v.Spec.Name])
	if v.former != nil {
		out, err = now.formerSpec(v, is)
		warnings = v.keepPause(is, &out)
		return out, warnings, err
	}
	warnings = fitLANs(&v.Spec, now, p.objects.Networks)
	posted, fitted, err := now.identified(v.Spec)
	if err != nil {
		return out, nil, err
	}
	warnings = append(warnings, p.keepHome(v, &posted, now)...)
	warnings = append(warnings, now.choosePlatform(v, &posted)...)
	auth := ""
	if p.settings.Auth != nil && posted.TaskTemplate.ContainerSpec.Image != "" {
		if auth, err = p.settings.Auth(posted.TaskTemplate.ContainerSpec.Image); err != nil {
			return out, nil, err
		}
	}
	image, warning, err := p.image(ctx, v, is, auth)
	if err != nil {
		return out, nil, v.located(err)
	}
	if warning != "" {
		warnings = append(warnings, warning)
	}
	posted.TaskTemplate.ContainerSpec.Image = image
	var more []string
	if is == nil {
		out, more, err = docker.ToServiceSpec(posted)
		out.Docker = docker.Posted(posted)
	} else {
		var was spec.ServiceSpec
		if was, err = api.ToServiceSpec(is.Spec); err != nil {
			return out, nil, err
		}
		posted.TaskTemplate.ForceUpdate = was.ForceUpdate
		out, more, err = docker.UpdateServiceSpec(was, posted)
		if err == nil && cmp.Or(out.Mode, spec.ModeReplicated) != cmp.Or(was.Mode, spec.ModeReplicated) {
			err = fmt.Errorf("its mode is %s, and can't become %s: remove it with %s, and deploy again",
				cmp.Or(was.Mode, spec.ModeReplicated), cmp.Or(out.Mode, spec.ModeReplicated), advice.RemoveService.For(v.Spec.Name))
		}
	}
	if err != nil {
		return out, nil, v.located(err)
	}
	for _, w := range append(more, fitted...) {
		warnings = append(warnings, v.located(errors.New(w)).Error())
	}
	if v.Own != nil {
		dropExternalLinks(is, &out)
		v.Own(&out)
	}
	if err := p.chooseAddresses(v, &out, now); err != nil {
		return out, nil, v.located(err)
	}
	if more, err = p.chooseMACs(v, &out, now); err != nil {
		return out, nil, v.located(err)
	}
	warnings = append(warnings, more...)
	if err := checkRulesStay(is, &out); err != nil {
		return out, nil, v.located(err)
	}
	keepScope(is, &out, now)
	warnings = append(warnings, v.keepPause(is, &out)...)
	if auth != "" {
		out.Task.RegistryAuth = auth
	}
	if p.objects.file != nil {
		out.Docker = p.objects.file.markReading(out.Docker)
	}
	if err := p.takeImagePort(ctx, &out); err != nil {
		return out, nil, v.located(err)
	}
	if err := out.Validate(); err != nil {
		return out, nil, v.located(err)
	}
	if err := out.ValidateCanary(); v.Canary != nil && err != nil {
		return out, nil, v.located(fmt.Errorf("%s asks for a canary, but %w", shoalPath, err))
	}
	return out, warnings, nil
}
