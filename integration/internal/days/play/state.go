package play

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/testkit/app"
	"github.com/shoalnet/shoal/spec"
)

// state is the cluster at about one moment: what the programs and the disks show, and what the managers say.
type state struct {
	truth
	copies map[volumeCopy][]string // their records
	images map[string]bool         // the digests and the names on running nodes
	off    string                  // the node that is switched off
	reach

	nodes    map[string]*shoalv1.NodeInfo // by name, as are the services
	services map[string]service
	moves    []*shoalv1.VolumeMove // under way
}

type volumeCopy struct{ volume, node string }

// service is a service with its tasks and programs. The zero value is one that doesn't exist.
type service struct {
	*shoalv1.Service
	tasks    []*shoalv1.Task // that haven't ended
	programs []program
}

func (p *Player) look(ctx context.Context) (*state, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	c := p.desk().API
	nodes, _, err1 := c.Nodes(ctx)
	volumes, err2 := c.Volumes(ctx, &shoalv1.ListVolumesRequest{})
	services, err3 := c.Services(ctx)
	tasks, err4 := c.Tasks(ctx, &shoalv1.ListTasksRequest{})
	if err := cmp.Or(err1, err2, err3, err4); err != nil {
		return nil, err
	}
	s := &state{
		truth: p.witness.read(), copies: map[volumeCopy][]string{}, images: map[string]bool{}, off: p.off,
		nodes: map[string]*shoalv1.NodeInfo{}, services: map[string]service{},
		moves: where(volumes.Moves, func(m *shoalv1.VolumeMove) bool { return !client.MoveEnded(m) }),
	}
	if err := p.lookAtReach(ctx, s); err != nil {
		return nil, err
	}
	for _, n := range nodes {
		s.nodes[n.Name] = n
	}
	for _, v := range services {
		s.services[v.Spec.Name] = service{v,
			where(tasks, func(t *shoalv1.Task) bool { return t.Service == v.Id && !client.Ended(t) }),
			where(s.programs, func(p program) bool { return p.service == v.Spec.Name }),
		}
	}
	for _, n := range p.world.Nodes {
		entries, err := os.ReadDir(n.Volumes())
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			if slices.Contains(plan.Teams, plan.Owner(e.Name())) {
				s.copies[volumeCopy{e.Name(), n.Name}] = app.Records(filepath.Join(n.Volumes(), e.Name(), "_data", filepath.Base(app.DataFile)))
			}
		}
		if n.Name == p.off {
			continue
		}
		list, err := n.API.Node.ImageList(ctx, &shoalv1.ImageListRequest{})
		if err != nil {
			return nil, err
		}
		for _, i := range list.Images {
			s.images[i.Digest], s.images[i.Name] = true, true
		}
	}
	return s, nil
}

// usable reports whether a node can take a replica.
func (s *state) usable(node string) bool {
	return node != s.off && s.nodes[node].GetAvailability() == "active"
}

// absent reports whether a node of the cluster is off.
func (s *state) absent() bool { return s.nodes[s.off] != nil }

func (s *state) anyNode(match func(string) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s.nodes)), match)
}

// meets reports whether a node meets the constraints that are about names. All nodes meet the other ones that steps have.
func meets(node string, constraints []string) bool {
	return !slices.ContainsFunc(constraints, func(c string) bool {
		only, ok := strings.CutPrefix(c, "node.name==")
		return ok && only != node || c == "node.name!="+node
	})
}

// allows reports whether a node can take a replica of a service, if it has room.
func (s *state) allows(node string, v service) bool {
	return s.usable(node) && meets(node, v.GetSpec().GetConstraints())
}

// takes reports whether a node can take another replica of a service.
func (s *state) takes(node string, v service) bool {
	return s.allows(node, v) && v.GetSpec().GetTask().GetResources().GetReserveNanoCpus() <= s.room(node)
}

// room returns the billionths of CPUs that a node has left.
func (s *state) room(node string) int64 {
	left := s.nodes[node].GetNanoCpus()
	for _, v := range s.services {
		for _, task := range v.tasks {
			if task.Node == s.nodes[node].GetId() {
				left -= task.Spec.GetResources().GetReserveNanoCpus()
			}
		}
	}
	return max(0, left)
}

// hopeless reports whether a new replica of a service can't become healthy.
func (s *state) hopeless(v service) bool {
	if v.outside() {
		return false
	}
	return s.chosenOwner(v) != "" || slices.ContainsFunc([]*shoalv1.ServiceSpec{v.GetSpec(), client.NewestSpec(v.Service)}, func(sp *shoalv1.ServiceSpec) bool {
		return versionOf(sp).sick || versionOf(sp).image != "" && !s.images[versionOf(sp).image]
	})
}

// String lists the state. It stays the same while the cluster is at rest, so it omits replicas that restart forever.
func (s *state) String() string {
	var lines []string
	for name, n := range s.nodes {
		lines = append(lines, fmt.Sprint("node ", name, " ", n.Status, " ", n.Availability, " ", n.Role))
	}
	for c := range s.copies {
		lines = append(lines, fmt.Sprint("volume ", c.volume, " on ", c.node))
	}
	for name, v := range s.services {
		lines = append(lines, fmt.Sprintf("service %s %+v %s", name, versionOf(v.Spec), v.GetUpdateStatus().GetState()))
		for _, t := range v.tasks {
			if !s.hopeless(v) || t.Status.State == spec.TaskRunning.String() {
				lines = append(lines, fmt.Sprint("task ", t.Name, " ", t.Status.State, "/", t.Desired, " ", t.Status.Message, " ", t.VolumeNote))
			}
		}
		for _, p := range v.healthy() {
			lines = append(lines, fmt.Sprint("healthy ", p, " ", p.release))
		}
	}
	lines = append(lines, s.reach.lines()...)
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// version is the part of a specification that programs can confirm.
type version struct {
	replicas int
	release  string
	image    string // its digest, or its name if it has none
	sick     bool
}

func versionOf(s *shoalv1.ServiceSpec) version {
	env, image := s.GetTask().GetEnv(), s.GetTask().GetContainer().GetImage()
	return version{int(s.GetReplicas()), plan.Value(env, "RELEASE"), image[strings.Index(image, "@")+1:], plan.Value(env, "SICK") != ""}
}

// replicas returns how many replicas are to run. Those of a job count until they are done.
func (v service) replicas() int {
	if v.GetStopped() {
		return 0
	}
	return int(v.GetSpec().GetReplicas() - v.GetCompleted())
}

// outside reports whether a service has backends in the place of replicas.
func (v service) outside() bool { return len(v.GetSpec().GetBackends()) > 0 }

// owns reports whether a volume is that of the service's first replica. Readers and jobs only visit it.
func (v service) owns(volume string) bool {
	return v.role() != plan.Reader && v.role() != plan.Job && v.volume(1) == volume
}

func (v service) role() plan.Role {
	return plan.Role(plan.Value(v.GetSpec().GetTask().GetEnv(), "ROLE"))
}

// volume returns the name of a slot's volume, or "".
func (v service) volume(slot any) string {
	return strings.ReplaceAll(plan.Value(v.GetSpec().GetTask().GetEnv(), "VOLUME"), "{{.Task.Slot}}", fmt.Sprint(slot))
}

func (v service) healthy() []program {
	return where(v.programs, func(p program) bool { return p.healthy })
}

func (v service) short() bool { return len(v.healthy()) < v.replicas() }

func (v service) pending() []*shoalv1.Task {
	return where(v.tasks, func(t *shoalv1.Task) bool { return t.Status.State == spec.TaskPending.String() })
}

func (v service) canary() *shoalv1.Canary { return client.ActiveCanary(v.Service) }

func (v service) updating() bool { return api.ToUpdateStatus(v.GetUpdateStatus()).Active() }

func (v service) rolledBack() bool { return api.ToUpdateStatus(v.GetUpdateStatus()).Back() }

func (v service) paused() bool {
	state := v.GetUpdateStatus().GetState()
	return state == spec.UpdatePaused || state == spec.RollbackPaused
}

// writes reports whether the service's replicas have volumes of their own.
func (v service) writes() bool { return v.role() == plan.Writer || v.role() == plan.Member }
