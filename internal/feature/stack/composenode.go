package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

// A Compose project has one machine. Its services that use that machine's files or devices, or each other's volumes,
// would find other ones on another node. So a plan keeps all of them on one node, which is the project's home.

// homeConstraint begins the constraint that keeps a service on the project's node.
const homeConstraint = "node.hostname=="

// everywhere are the sources of bind mounts that mean the same on each node.
var everywhere = []string{"/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo", "/lib/modules", "/dev/urandom", "/dev/null"}

// tie returns what ties a service to one machine, or "". It also returns "" if the file chooses the service's nodes.
func (f *File) tie(s types.ServiceConfig) string {
	if d := s.Deploy; d != nil && (len(d.Placement.Constraints) > 0 || (spec.ServiceSpec{Mode: d.Mode}).Global()) {
		return ""
	}
	for _, m := range s.Volumes {
		options := f.Project.Volumes[m.Source].DriverOpts
		switch {
		case m.Type == spec.MountBind && !slices.Contains(everywhere, m.Source):
			return "its bind mount " + m.Source
		case m.Type != spec.MountVolume || m.Source == "":
		case spec.VolumeBind(options):
			return "the directory of volume " + m.Source
		case len(options) == 0 && spec.VolumePlugin(f.Project.Volumes[m.Source].Driver) == "" && f.sharers(m.Source) > 1:
			return "the shared volume " + m.Source
		}
	}
	if len(s.Devices) > 0 {
		return "its device " + s.Devices[0].Source
	}
	for key := range s.Networks {
		if n := f.Project.Networks[key]; n.External && cmp.Or(n.Name, key) == "host" {
			return "its network host"
		}
	}
	return ""
}

// sharers returns how many replicas mount a volume. A name with a template stands for a volume of each replica.
func (f *File) sharers(volume string) (n int) {
	if strings.Contains(f.Project.Volumes[volume].Name, "{{") {
		return 0
	}
	for _, s := range f.Project.Services {
		for _, m := range s.Volumes {
			if m.Type == spec.MountVolume && m.Source == volume {
				n += s.GetScale()
				break
			}
		}
	}
	return n
}

// findHomes chooses a node for each tied service of a Compose project. A service that exists stays where its data are.
// A new one joins these services, or else goes to the agent's node.
func (p *Plan) findHomes(ctx context.Context, now cluster) error {
	if p.objects.file == nil || !p.objects.file.compose {
		return nil
	}
	names := map[string]string{}
	for _, n := range now.nodes {
		names[n.GetId()] = n.GetName()
	}
	p.homes = map[string]string{}
	first := ""
	for _, v := range p.objects.Services {
		if v.tie == "" {
			continue
		}
		node, err := p.nodeOf(ctx, now.services[v.Spec.Name], names)
		if err != nil {
			return err
		}
		p.homes[v.Spec.Name], first = node, cmp.Or(first, node)
	}
	for _, name := range slices.Sorted(maps.Keys(now.services)) { // a renamed service finds the files of its predecessor
		if s := now.services[name].GetSpec(); s.GetLabels()[LabelStack] == p.objects.Stack && len(writtenBy(s.GetTask())) > 0 {
			first = cmp.Or(first, homeIn(s.GetConstraints()))
		}
	}
	for name, node := range p.homes {
		p.homes[name] = cmp.Or(node, first, names[p.node])
	}
	return nil
}

// homeIn returns the node that some constraints make a service's home, or "".
func homeIn(constraints []string) string {
	for _, c := range constraints {
		if node, ok := strings.CutPrefix(c, homeConstraint); ok {
			return node
		}
	}
	return ""
}

// nodeOf returns the name of the node that a service is constrained to, or else of its newest task's node. It returns ""
// for a service that doesn't exist or has never run. names has the names of the nodes by their IDs.
func (p *Plan) nodeOf(ctx context.Context, is *shoalv1.Service, names map[string]string) (node string, _ error) {
	if is == nil {
		return "", nil
	}
	if node = homeIn(is.GetSpec().GetConstraints()); node != "" {
		return node, nil
	}
	tasks, err := p.c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: is.Id, All: true})
	slices.SortFunc(tasks, func(a, b *shoalv1.Task) int { return cmp.Compare(b.CreatedMs, a.CreatedMs) })
	for _, t := range tasks {
		// A task that has failed to start, as for a missing directory, has no data on its node.
		if causeof.Task(t).Code != cause.CantStart {
			node = cmp.Or(node, names[t.Node])
		}
	}
	return node, err
}

// keepHome constrains a tied service to the project's node. In a cluster of several nodes, it returns a warning for a
// service that didn't have the constraint. Without [Options.Compose], it only warns of the project's own files.
func (p *Plan) keepHome(v Service, posted *swarm.ServiceSpec, now cluster) []string {
	f, is := p.objects.file, now.services[v.Spec.Name]
	if f == nil || v.tie == "" {
		return nil
	}
	const choose = "'deploy: {placement: {constraints: [node.hostname == %s]}}'"
	text := ""
	if home := p.homes[v.Spec.Name]; home != "" {
		posted.TaskTemplate.Placement.Constraints = []string{homeConstraint + home}
		if !slices.Contains(is.GetSpec().GetConstraints(), homeConstraint+home) {
			text = fmt.Sprintf("it runs only on %s, because of %s: to choose a node, write "+choose, home, v.tie, "NODE")
		}
	} else if is == nil {
		for _, m := range posted.TaskTemplate.ContainerSpec.Mounts {
			if m.Type == spec.MountBind && strings.HasPrefix(m.Source+"/", f.Project.WorkingDir+"/") {
				text = fmt.Sprintf("it may run on any node, and needs %s there: write "+choose+", or add --compose", m.Source, "NODE")
			}
		}
	}
	if text == "" || len(now.nodes) < 2 {
		return nil
	}
	return []string{v.located(errors.New(text)).Error()}
}

// composeMark follows readingMark in the posted spec of a service that was read with [Options.Compose].
const composeMark = `"ShoalCompose":true,`

// markReading returns a posted spec that records how its files were read.
func (f *File) markReading(posted string) string {
	rest, ok := strings.CutPrefix(marked(posted), readingMark)
	if !ok {
		return posted
	}
	if rest = strings.TrimPrefix(rest, composeMark); f.compose && len(readingMark)+len(composeMark)+len(rest) <= spec.MaxDocker {
		rest = composeMark + rest
	}
	return readingMark + rest
}

// wasCompose reports whether the last change of a service came from a deploy with [Options.Compose].
func wasCompose(is *shoalv1.Service) bool {
	return strings.HasPrefix(is.GetSpec().GetDocker(), readingMark+composeMark)
}
