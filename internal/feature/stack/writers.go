package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/rollout"
	"github.com/shoalnet/shoal/spec"
)

// Two databases destroy the files that both write to. So a service gets data only when its last writer has ended, unless the
// files give that data to both.

// sharedPath matches what many services mount at once, often without :ro, and what holds no data: the root, sockets,
// devices, the kernel's files and the time zone.
var sharedPath = regexp.MustCompile(`^/$|[._](sock|socket)$|^/(proc|sys)(/|$)|^/dev(/[^/]+)?$|^/etc/(localtime|timezone)$`)

// dataOf names the volume and the directory in which a mount keeps data.
func dataOf(m spec.Mount) (out []string) {
	switch device := m.DriverOpts["device"]; {
	case m.ReadOnly || m.Source == "":
	case m.Type == spec.MountVolume:
		out = append(out, "volume "+path.Join(m.Source, m.Subpath))
		if strings.Contains(device, "/") { // a volume of another name can have the same files
			server, dir := spec.VolumeServer(m.DriverOpts)
			out = append(out, server+path.Join(cmp.Or(dir, device), m.Subpath))
		}
	case m.Type == spec.MountBind && !sharedPath.MatchString(path.Clean(m.Source)):
		out = append(out, path.Clean(m.Source))
	}
	return out
}

// writtenBy names the volumes and directories in which a task keeps data.
func writtenBy(t *shoalv1.TaskSpec) (out []string) {
	for _, m := range api.ToContainer(t.GetContainer()).Mounts {
		out = append(out, dataOf(m)...)
	}
	return out
}

// common returns the first of some names of data that has files in common with one of some others, or "".
func common(names, others []string) string {
	for _, a := range names {
		if slices.ContainsFunc(others, func(b string) bool { return strings.HasPrefix(a+"/", b+"/") || strings.HasPrefix(b+"/", a+"/") }) {
			return a
		}
	}
	return ""
}

// writes reports whether a service has replicas that write, or will get some without a change.
func writes(s *shoalv1.Service) bool {
	want, _ := api.ToServiceSpec(s.GetSpec()) // the managers have validated it
	done := want.Job() && s.GetCompleted() == s.GetToComplete()
	awaitsReplicas := client.Desired(s) > 0 && !done
	return s.GetRunning() > 0 || want.Scheduled() || awaitsReplicas
}

// keeps names the data that a service writes to after the deploy.
func (v *servicePlan) keeps() []string {
	if v.want.Replicas == 0 && !v.want.Global() {
		return nil
	}
	return writtenBy(api.TaskSpec(v.want.Task))
}

// gains names the data that a service writes to after the deploy, and not before it.
func (v *servicePlan) gains() []string {
	var had []string
	if v.is != nil && writes(v.is) {
		had = writtenBy(v.is.GetSpec().GetTask())
	}
	return slices.DeleteFunc(v.keeps(), func(name string) bool { return slices.Contains(had, name) })
}

// checkWriters makes each service wait for those that give their data up to it. It fails if such a service would go on writing.
func (p *Plan) checkWriters(now cluster) error {
	var writers []*shoalv1.Service
	written := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(now.services)) {
		s := now.services[name]
		written[name] = writtenBy(s.GetSpec().GetTask())
		if len(written[name]) > 0 && p.pruned[name] == nil && writes(s) {
			writers = append(writers, s)
		}
	}
	var errs []error
	for _, v := range p.order {
		if v.file == nil || !v.updated || p.settings.Import {
			continue
		}
		gains := v.gains()
		for _, s := range writers {
			if what := common(gains, written[s.GetSpec().GetName()]); what != "" && s != v.is {
				errs = append(errs, p.checkWriter(v, s, what))
			}
		}
	}
	return joined(errs...)
}

// checkWriter judges a service that writes to data which v gains.
func (p *Plan) checkWriter(v *servicePlan, s *shoalv1.Service, what string) error {
	name := s.GetSpec().GetName()
	other := p.services[name]
	switch {
	case other != nil && other.file != nil:
		return p.follow(v, other, what)
	case v.want.SharesFiles, s.GetSpec().GetLabels()[LabelStack] != p.objects.Stack: // the managers judge other stacks
		return nil
	case p.objects.former.had(s) || p.objects.skips(name):
		return nil
	}
	how := "remove it with " + advice.RemoveService.For(name)
	if p.objects.file != nil {
		how = "deploy with --prune, which stops it first, or " + how
	}
	return v.file.located(fmt.Errorf("service %s is no longer in the files, and also writes to %s: two writers can destroy the "+
		"data: %s", name, what, how))
}

// skips reports whether the files have a service, and their profiles or the user leave it out.
func (o *Objects) skips(service string) bool {
	return o.left[service] || o.file != nil && slices.ContainsFunc(o.file.Project.DisabledServiceNames(), func(name string) bool {
		return o.file.serviceName(o.Stack, name) == service
	})
}

// follow makes v wait for the update of another service of the files, if that gives up some data.
func (p *Plan) follow(v, other *servicePlan, what string) error {
	if common([]string{what}, other.keeps()) != "" {
		return nil
	}
	need := rollout.Need{Service: other.name, Condition: rollout.Healthy}
	if p.reaches(need, v.name, map[string]bool{}) {
		return v.file.located(fmt.Errorf("it takes %s from service %s, which waits for it, so both would write to the data: "+
			"first deploy %[2]s with 'replicas: 0'", what, other.name))
	}
	v.needs = append(v.needs, need)
	v.fields = append(v.fields, fmt.Sprintf("starts after %s has given up %s", other.name, what))
	return nil
}

// awaitWriters waits for the tasks of other services that are ending, and that still write to data which v gains.
func (d *deployment) awaitWriters(ctx context.Context, v *servicePlan) error {
	gains := v.gains()
	if len(gains) == 0 {
		return nil
	}
	return awaitEnd(ctx, d.c, func(t *shoalv1.Task) bool {
		ending := t.GetDesired() == spec.DesiredRemove || t.GetDesired() == spec.DesiredShutdown
		return ending && t.GetService() != v.is.GetId() && common(gains, writtenBy(t.GetSpec())) != ""
	})
}
