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

// onlyOn returns the constraints that keep a service on a node.
func onlyOn(node string) []string { return []string{homeConstraint + node} }

// placement is where a plan puts a tied service.
type placement struct {
	constraints []string
	notice      string // tells the user about the constraints
}

// everywhere are the sources of bind mounts that mean the same on each node.
var everywhere = []string{"/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo", "/lib/modules", "/dev/urandom", "/dev/null"}

// tie returns what ties a service to one machine, or "". It also returns "" if the file chooses the service's nodes.
// sent has the sources of the mounts that travel with the deploy.
func (f *File) tie(s types.ServiceConfig, sent []string) string {
	if len(constraintsOf(s)) > 0 || isGlobal(s) {
		return ""
	}
	for _, m := range s.Volumes {
		options := f.Project.Volumes[m.Source].DriverOpts
		switch {
		case m.Type == spec.MountBind && !slices.Contains(everywhere, m.Source) && !slices.Contains(sent, m.Source):
			return "its bind mount " + m.Source
		case m.Type != spec.MountVolume || m.Source == "":
		case spec.VolumeBind(options):
			return "the directory of volume " + m.Source
		case isPlainVolume(f.Project.Volumes[m.Source]) && f.sharers(m.Source) > 1:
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

func constraintsOf(s types.ServiceConfig) []string {
	if s.Deploy == nil {
		return nil
	}
	return s.Deploy.Placement.Constraints
}

func isGlobal(s types.ServiceConfig) bool {
	return s.Deploy != nil && spec.ServiceSpec{Mode: s.Deploy.Mode}.Global()
}

// isPlainVolume reports whether a volume is a directory that its node creates.
func isPlainVolume(v types.VolumeConfig) bool {
	return len(v.DriverOpts) == 0 && spec.VolumePlugin(v.Driver) == ""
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

// findHomes places each tied service of a Compose project. A service that exists stays where its data are. A new one
// joins its anchor, or else the services that exist, or else goes to the agent's node.
func (p *Plan) findHomes(ctx context.Context, now cluster) error {
	if p.objects.file == nil || !p.objects.file.compose {
		return nil
	}
	p.homes = map[string]placement{}
	first := ""
	var unplaced []Service
	for _, v := range p.objects.Services {
		if v.tie == "" {
			continue
		}
		node, err := p.nodeOf(ctx, now.services[v.Spec.Name], now)
		if err != nil {
			return err
		}
		switch joins, err := p.joinsAnchor(ctx, v, node, now); {
		case err != nil:
			return err
		case joins:
			notice := fmt.Sprintf("it has the constraints of service %s, because they share data", v.anchor.key)
			p.homes[v.Spec.Name] = placement{v.anchor.constraints, notice}
		case node == "":
			unplaced = append(unplaced, v)
		default:
			p.homes[v.Spec.Name], first = v.placedOn(node), cmp.Or(first, node)
		}
	}
	if len(unplaced) == 0 {
		return nil
	}
	former, err := p.formerHome(ctx, now)
	for _, v := range unplaced {
		p.homes[v.Spec.Name] = v.placedOn(cmp.Or(first, former, now.nodeName(p.node)))
	}
	return err
}

// placedOn returns the placement of a tied service on a node.
func (v Service) placedOn(node string) placement {
	return placement{onlyOn(node), fmt.Sprintf("it runs only on %s, because of %s: to choose a node, write %s", node, v.tie, chooseNode)}
}

// chooseNode is the key with which a file chooses a service's node.
const chooseNode = "'deploy: {placement: {constraints: [node.hostname == NODE]}}'"

// formerHome returns the home of a service of the stack that writes data, or "". A renamed service finds the files of its
// predecessor there.
func (p *Plan) formerHome(ctx context.Context, now cluster) (string, error) {
	for _, name := range slices.Sorted(maps.Keys(now.services)) {
		s := now.services[name].GetSpec()
		if s.GetLabels()[LabelStack] == p.objects.Stack && len(writtenBy(s.GetTask())) > 0 && homeIn(s.GetConstraints()) != "" {
			return p.nodeOf(ctx, now.services[name], now)
		}
	}
	return "", nil
}

// nodeName returns the name of the node with an ID, or "".
func (c cluster) nodeName(id string) string {
	for name, n := range c.nodes {
		if n.GetId() == id {
			return name
		}
	}
	return ""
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

// nodeOf returns the name of a service's node, or "" for a service that doesn't exist or has never run. A running task
// counts before the constraint, whose name is outdated if the node was renamed.
func (p *Plan) nodeOf(ctx context.Context, is *shoalv1.Service, now cluster) (string, error) {
	if is == nil {
		return "", nil
	}
	tasks, err := p.c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: is.Id, All: true})
	slices.SortFunc(tasks, func(a, b *shoalv1.Task) int { return cmp.Compare(b.CreatedMs, a.CreatedMs) })
	running, newest := "", ""
	for _, t := range tasks {
		// A task that has failed to start, as for a missing directory, has no data on its node.
		if causeof.Task(t).Code != cause.CantStart {
			newest = cmp.Or(newest, now.nodeName(t.Node))
		}
		if t.GetStatus().GetState() == spec.TaskRunning.String() {
			running = cmp.Or(running, now.nodeName(t.Node))
		}
	}
	named := homeIn(is.GetSpec().GetConstraints())
	if now.nodes[named] != nil {
		return cmp.Or(running, named), err
	}
	return cmp.Or(running, newest, named), err
}

// keepHome constrains a tied service to the project's node. In a cluster of several nodes, it returns a warning for a
// service that didn't have the constraint. Without [Options.Compose], it only warns of the project's own files.
func (p *Plan) keepHome(v Service, posted *swarm.ServiceSpec, now cluster) []string {
	f, is := p.objects.file, now.services[v.Spec.Name]
	if f == nil || v.tie == "" {
		return nil
	}
	text := ""
	if home, ok := p.homes[v.Spec.Name]; ok {
		posted.TaskTemplate.Placement.Constraints = slices.Clone(home.constraints)
		if !includes(is.GetSpec().GetConstraints(), home.constraints) {
			text = home.notice
		}
	} else if is == nil {
		for _, m := range posted.TaskTemplate.ContainerSpec.Mounts {
			if m.Type == spec.MountBind && strings.HasPrefix(m.Source+"/", f.Project.WorkingDir+"/") {
				text = fmt.Sprintf("it may run on any node, and needs %s there: write %s, or add --compose", m.Source, chooseNode)
			}
		}
	}
	if text == "" || len(now.nodes) < 2 {
		return nil
	}
	return []string{v.located(errors.New(text)).Error()}
}

// includes reports whether a list has all of some items.
func includes(list, items []string) bool {
	return !slices.ContainsFunc(items, func(item string) bool { return !slices.Contains(list, item) })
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
