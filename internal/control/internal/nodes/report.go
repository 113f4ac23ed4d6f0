package nodes

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Report takes a node's sign of life and its tasks' statuses.
func (s *Nodes) Report(ctx context.Context, r *shoalv1.ReportRequest) (*shoalv1.ReportResponse, error) {
	if !s.h.Leads() {
		return nil, leader.NotLeader()
	}
	var known spec.Node
	var volumes uint64
	var err error
	s.h.Read(func(st *state.State) {
		var ok bool
		volumes = st.VolumesIndex(r.Node)
		if known, ok = st.NodeByID(r.Node); !ok {
			err = &state.NotFoundError{Kind: "node", Ref: r.Node}
		}
	})
	if err != nil {
		// A deposed leader may not know of a node that joined since.
		if verr := s.h.Verify(); verr != nil {
			return nil, verr
		}
		return nil, leader.Error(err)
	}
	Bound(r)
	if r.GetAddr() == "" { // the node says nothing about itself
		r.Level, r.Build = int32(known.Level), known.Build
	}
	built, err := WithBuild(known, r.GetLevel(), r.GetBuild())
	s.noteRefusal(built)
	if err != nil {
		return nil, err
	}
	r.Level, r.Build = int32(built.Level), built.Build
	now, err := withAddrs(known, r)
	if err != nil {
		return nil, leader.Invalid(err)
	}
	if now.Addr != known.Addr && !spec.InMesh(now.Addr) && answersAt(ctx, s.cfg.Peer, known) {
		return nil, runsElsewhere(known)
	}
	s.cfg.Parts.Hear(known, r)
	if s.h.Level() < levels.Lowest { // the node repeats its report, and the level rises meanwhile
		return nil, s.cfg.TooLow()
	}
	s.h.Reports.Follows(r.Node, r.Applied) // last, or Watch would show the node's old report as up to date
	if r.Addr != "" {
		now.ControlPort, now.GossipPort, now.DataPath = int(r.ControlPort), int(r.GossipPort), r.DataPath
		now.Platform, now.Containers, now.ContainersWhy = r.Platform, r.Containers, r.ContainersWhy
		now.Level, now.Build = built.Level, built.Build
		now = withCapacity(now, r.NanoCpus, r.Memory, r.EngineLabels)
		now = s.cfg.Parts.Amend(now, r)
	}
	// First, so that a node which becomes ready has its devices.
	if err := s.cfg.StoreLAN(ctx, r.Node, r.GetLan()); err != nil {
		return nil, err
	}
	if known.Status != spec.NodeReady && !r.Wiring && !r.Halting || !now.SameOfItself(known) {
		if err := s.h.Reports.Spend(ctx, r.Node); err != nil {
			return nil, err
		}
		if err := s.refreshNode(ctx, now); err != nil {
			return nil, err
		}
	}
	if err := s.cfg.Reach.Hear(ctx, r.Node, pathsOf(r), func() error { return s.h.Reports.Spend(ctx, r.Node) }); err != nil {
		return nil, err
	}
	confirms := false
	if r.GetTasksKnown() {
		s.h.Read(func(st *state.State) { confirms = st.Data().Unconfirmed(r.GetNode()) })
	}
	storage := s.storageNews(r)
	if len(r.Tasks)+len(storage) > 0 || confirms {
		cmd := &state.ReportTasks{Node: r.Node, Now: time.Now().UnixMilli(), Tasks: map[string]spec.TaskStatus{}}
		cmd.Complete, cmd.Storage = confirms, storage
		for id, t := range r.Tasks {
			st, err := api.ToTaskStatus(t)
			if err != nil {
				return nil, leader.Invalid(fmt.Errorf("task %s: %w", id, err))
			}
			st.Cause = cause.Bounded(st.Cause)
			cmd.Tasks[id] = st
		}
		s.OwnTasks(cmd)
		if len(cmd.Tasks)+len(storage) > 0 || confirms {
			if err := s.h.Reports.Spend(ctx, r.Node); err != nil {
				return nil, err
			}
			if _, err := s.h.Propose(ctx, state.Command{ReportTasks: cmd}); err != nil {
				return nil, err
			}
		}
	}
	if r.TasksKnown {
		s.h.Reports.Tells(r.Node)
	}
	return &shoalv1.ReportResponse{WantImages: s.cfg.WantsImages(r), VolumesIndex: volumes, Updating: s.cfg.Updating()}, nil
}

// CheckEndpoints tells a node what the managers did not give of what others say they
// have.
func (s *Nodes) CheckEndpoints(_ context.Context, req *shoalv1.CheckEndpointsRequest) (*shoalv1.CheckEndpointsResponse, error) {
	var eps []spec.Endpoint
	for _, c := range req.Claims {
		e := spec.Endpoint{Node: c.GetNode(), Task: c.GetTask(), TaskName: c.GetTaskName(), Service: c.GetService(), Network: c.GetNetwork(), Aliases: c.GetAliases()}
		e.Tenure, e.ByWorker = c.GetTenure(), !c.GetNotByWorker()
		var err error
		if e.Addrs, err = api.Addrs("address", c.GetAddrs()); err != nil {
			return nil, leader.Invalid(fmt.Errorf("endpoint of task %s: %w", e.Task, err))
		}
		eps = append(eps, e)
	}
	resp := &shoalv1.CheckEndpointsResponse{}
	err := s.h.Answer(func(st *state.State) error {
		for i, e := range eps {
			if !st.Gave(e) {
				resp.Wrong = append(resp.Wrong, uint32(i))
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// Bound cuts the words and messages of a report to the length that they may have.
func Bound(r *shoalv1.ReportRequest) {
	r.Platform, r.DataPath, r.ContainersWhy = leader.Cut(r.Platform, leader.MaxWord), leader.Cut(r.DataPath, leader.MaxWord), leader.Cut(r.ContainersWhy, leader.MaxSaid)
	r.EncryptsWhy = leader.Cut(r.EncryptsWhy, leader.MaxSaid)
	for _, t := range r.Tasks {
		if t != nil {
			t.Message, t.Health = leader.Cut(t.Message, leader.MaxSaid), leader.Cut(t.Health, leader.MaxWord)
		}
	}
}

// OwnTasks takes what is not of the node's own tasks out of what it says. The state would
// drop it; the log would keep it. The same goes for what every node repeats to a new leader.
// It also applies keepRestarts.
func (s *Nodes) OwnTasks(c *state.ReportTasks) {
	s.h.Read(func(st *state.State) {
		maps.DeleteFunc(c.Tasks, func(id string, status spec.TaskStatus) bool { return !st.RunsOn(id, c.Node) || st.Knows(id, status) })
		keepRestarts(st, c)
	})
}

// withCapacity returns a node with its CPUs, its memory and the labels of its agent. It drops labels that are invalid.
func withCapacity(n spec.Node, nanoCPUs, memory int64, labels map[string]string) spec.Node {
	n.NanoCPUs, n.Memory, n.EngineLabels = max(nanoCPUs, 0), max(memory, 0), labels
	if spec.ValidateEngineLabels(labels) != nil {
		n.EngineLabels = nil
	}
	return n
}
