package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// mounts returns the mounts that the service has before the deploy.
func (v *servicePlan) mounts() []spec.Mount {
	return api.ToContainer(v.file.deployed(v.is).GetSpec().GetTask().GetContainer()).Mounts
}

// volumeListTimeout bounds the wait for one node's list of volumes.
const volumeListTimeout = 10 * time.Second

// volumeCheck compares the volumes of a plan with those on the nodes.
type volumeCheck struct {
	*Plan
	nodes  map[string]*shoalv1.NodeInfo // by ID
	copies []*shoalv1.VolumeCopy
	lists  map[string][]*shoalv1.Volume // by the IDs of the nodes that were asked
}

// checkVolumes fails if a service asks for a driver or options that its existing volume doesn't have. A node keeps
// these from the volume's creation, so the new replicas would fail or run with the old ones.
func (p *Plan) checkVolumes(ctx context.Context, now cluster) error {
	var c *volumeCheck
	var errs []error
	for _, v := range p.order {
		if v.file == nil || !v.updated || p.settings.Import {
			continue
		}
		had := byName(v.mounts(), func(m spec.Mount) string { return m.Source })
		for _, m := range v.want.Task.Mounts {
			old, changed := had[m.Source]
			external := m.Labels[LabelStack] == ""
			if m.Type != spec.MountVolume || m.Source == "" || external || sameDriver(old, m) {
				continue
			}
			if c == nil {
				listed, err := p.c.Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true})
				if err != nil {
					return err
				}
				c = &volumeCheck{Plan: p, copies: listed.Copies, lists: map[string][]*shoalv1.Volume{},
					nodes: byName(slices.Collect(maps.Values(now.nodes)), (*shoalv1.NodeInfo).GetId)}
			}
			errs = append(errs, c.check(ctx, v, m, old, changed))
		}
	}
	return joined(errs...)
}

func sameDriver(a, b spec.Mount) bool {
	return spec.VolumePlugin(a.Driver) == spec.VolumePlugin(b.Driver) && maps.Equal(a.DriverOpts, b.DriverOpts)
}

// actionRE finds the actions of a template.
var actionRE = regexp.MustCompile(`\{\{.*?\}\}`)

// expansions returns a pattern for the texts that a template can give.
func expansions(template string) *regexp.Regexp {
	template = strings.ToValidUTF8(template, "\uFFFD")
	texts := actionRE.Split(template, -1)
	pattern := regexp.QuoteMeta(texts[0])
	for i, action := range actionRE.FindAllString(template, -1) {
		if strings.Trim(action, "{} ") == ".Task.Slot" {
			pattern += `\d+` + regexp.QuoteMeta(texts[i+1])
		} else {
			pattern += ".*" + regexp.QuoteMeta(texts[i+1])
		}
	}
	return regexp.MustCompile("^" + pattern + "$")
}

// check compares a mount with the copies of its volume. changed is set if the service has the volume already, as old.
func (c *volumeCheck) check(ctx context.Context, v *servicePlan, m, old spec.Mount, changed bool) error {
	name := expansions(m.Source)
	nodes, err := c.nodesWith(ctx, v, name)
	if err != nil {
		return err
	}
	var others []string
	var difference, first string
	for _, id := range nodes {
		for _, is := range c.list(ctx, id) {
			if is.Name != m.Source && (!name.MatchString(is.Name) || c.isAnothers(is)) {
				continue
			}
			options := is.Options
			if c.optionsUnknown(is, id) {
				options = m.DriverOpts
				if changed && v.is.Running > 0 && v.is.Stale == 0 { // its replicas have mounted the volume
					options = old.DriverOpts
				} else if changed {
					c.Warnings = append(c.Warnings, fmt.Sprintf("%s: volume %s on %s keeps the driver_opts of its creation, "+
						"which can't be compared with the new ones", c.volumePlace(v, m), is.Name, c.nodes[id].GetName()))
				}
			}
			if d := driverDifference(is.Driver, options, m, changed); d != "" {
				others, difference = append(others, c.nodes[id].GetName()), cmp.Or(difference, d)
				first = cmp.Or(first, advice.RemoveForOptions.For(c.nodes[id].GetName(), is.Name))
			}
		}
	}
	if len(others) == 0 {
		return nil
	}
	return fmt.Errorf("%s: service %s: volume %s exists on %s with %s, and a volume can't be changed: change the file back, "+
		"or give the new volume another name with 'name:'; or remove the services that use it, then the volume and its "+
		"data with %s, and deploy again", c.volumePlace(v, m), v.name, m.Source, spec.Few(slices.Compact(others)), difference, first)
}

// optionsUnknown reports whether a volume may have options that its node doesn't list. Only admins see options, and
// a node knows those of a plugin's volume only if it made the volume.
func (c *volumeCheck) optionsUnknown(is *shoalv1.Volume, node string) bool {
	return len(is.Options) == 0 && (is.Driver != "" || slices.ContainsFunc(c.copies, func(cp *shoalv1.VolumeCopy) bool {
		return cp.Name == is.Name && cp.Node == node && cp.Mounted
	}))
}

// isAnothers reports whether a volume only happens to match a template: it is another stack's, or a mount names it.
func (c *volumeCheck) isAnothers(is *shoalv1.Volume) bool {
	return cmp.Or(spec.StackOf(is.Labels), c.objects.Stack) != c.objects.Stack || slices.ContainsFunc(c.order, func(v *servicePlan) bool {
		return slices.ContainsFunc(v.want.Task.Mounts, func(m spec.Mount) bool { return m.Source == is.Name })
	})
}

// nodesWith returns the IDs of the service's possible nodes that have a volume, or a task of the service.
func (c *volumeCheck) nodesWith(ctx context.Context, v *servicePlan, name *regexp.Regexp) ([]string, error) {
	nodes := map[string]bool{}
	for _, cp := range c.copies {
		if name.MatchString(cp.Name) {
			nodes[cp.Node] = true
		}
	}
	if v.is != nil { // the managers learn of a volume a moment later
		tasks, err := c.c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: v.is.Id, All: true})
		if err != nil {
			return nil, err
		}
		for _, t := range tasks {
			nodes[t.Node] = true
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(nodes)), func(id string) bool {
		return c.nodes[id] == nil || !allows(v.want.Constraints, c.nodes[id])
	}), nil
}

// list returns the volumes of a node. It warns if the node doesn't answer.
func (c *volumeCheck) list(ctx context.Context, node string) []*shoalv1.Volume {
	if list, ok := c.lists[node]; ok {
		return list
	}
	ctx, cancel := context.WithTimeout(ctx, volumeListTimeout)
	defer cancel()
	resp, err := c.c.Node.VolumeList(rpc.OnNode(ctx, node), &shoalv1.VolumeListRequest{})
	if c.lists[node] = nil; err != nil {
		c.Warnings = append(c.Warnings, fmt.Sprintf("the volumes on %s can't be compared with the files, so replicas "+
			"may fail there: %s", c.nodes[node].GetName(), client.Message(err)))
		return nil
	}
	c.lists[node] = resp.Volumes
	return resp.Volumes
}

// driverDifference says how a volume's plugin and options differ from those of a mount, or returns "". It names no
// value, which can be a password.
func driverDifference(plugin string, options map[string]string, m spec.Mount, changed bool) string {
	if plugin != spec.VolumePlugin(m.Driver) {
		return "the driver " + cmp.Or(plugin, "local")
	}
	if plugin != "" && !changed { // a plugin decides itself about a volume that it has
		return ""
	}
	all := map[string]string{}
	maps.Copy(all, options)
	maps.Copy(all, m.DriverOpts)
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(key string) bool {
		return options[key] == m.DriverOpts[key] || expansions(m.DriverOpts[key]).MatchString(options[key])
	})
	if len(keys) == 0 {
		return ""
	}
	return "other driver_opts (" + strings.Join(keys, ", ") + ")"
}

// volumePlace returns FILE:LINE of the definition of a mount's volume.
func (p *Plan) volumePlace(v *servicePlan, m spec.Mount) string {
	if f := p.objects.file; f != nil {
		for _, key := range f.Project.VolumeNames() {
			if scoped(p.objects.Stack, key, f.Project.Volumes[key].Name, false) == m.Source {
				return f.sources.Place("volumes", key, "driver_opts")
			}
		}
	}
	return v.file.Place
}
