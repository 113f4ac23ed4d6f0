package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	backendsleader "github.com/shoalnet/shoal/internal/feature/backends/onleader"
	lanleader "github.com/shoalnet/shoal/internal/feature/lan/onleader"
	"github.com/shoalnet/shoal/internal/feature/users/onleader/rights"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// newNetwork returns the network that a request asks for.
func newNetwork(r *shoalv1.CreateNetworkRequest, id string) (spec.Network, error) {
	n := spec.Network{ID: id, Name: r.Name, Driver: r.Driver, Labels: r.Labels, MTU: int(r.Mtu), Internal: r.Internal, Options: r.Options, Node: r.Node, Unattachable: r.Unattachable, Created: time.Now().UnixMilli()}
	n.IPAMOptions, n.ConfigFrom = r.IpamOptions, r.GetConfigFrom()
	err := spec.ValidatePolicy(r.Policy)
	if err != nil {
		return n, leader.Invalid(err)
	}
	if r.Policy != spec.PolicyAllow {
		n.Policy = r.Policy
	}
	if n.Subnets, err = api.Prefixes("subnet", r.Subnets); err != nil {
		return n, leader.Invalid(err)
	}
	if n.Gateways, err = api.Addrs("gateway", r.Gateways); err != nil {
		return n, leader.Invalid(err)
	}
	if n.IPRanges, err = api.Prefixes("ip range", r.IpRanges); err != nil {
		return n, leader.Invalid(err)
	}
	if n.Reserved, err = api.ToReserved(r.GetReserved()); err != nil {
		return n, leader.Invalid(err)
	}
	if err := n.ValidateNewMTU(); err != nil {
		return n, leader.Invalid(err)
	}
	if n.Encrypted, _, err = spec.ParseEncrypted(n.Options); err != nil {
		return n, leader.Invalid(err)
	}
	if r.GetConfigOnly() {
		if n, err = lanleader.ConfigOnly(n); err != nil {
			return n, leader.Invalid(err)
		}
	}
	return n, nil
}

func (s *service) CreateNetwork(ctx context.Context, req *connect.Request[shoalv1.CreateNetworkRequest]) (*connect.Response[shoalv1.CreateNetworkResponse], error) {
	n, err := newNetwork(req.Msg, leader.RequestID(req.Msg.Id, req.Header()))
	if err != nil {
		return nil, err
	}
	cmd := state.Command{CreateNetwork: &state.CreateNetwork{Network: n, HostRoutes: s.m.cfg.HostRoutes()}}
	cmd.CreateNetwork.IPv6 = req.Msg.GetIpv6()
	res, err := s.h.CreateOnce(ctx, req.Header(), cmd, s.h.Propose)
	if err := s.h.UnlessMade(err, func(st *state.State) bool {
		v, err := st.Network(n.ID)
		res.Network = &v
		return err == nil && v.ID == n.ID && v.Name == n.Name
	}); err != nil {
		return nil, err
	}
	return connect.NewResponse(&shoalv1.CreateNetworkResponse{Network: api.Network(*res.Network)}), nil
}

func (s *service) ListNetworks(_ context.Context, req *connect.Request[shoalv1.ListNetworksRequest]) (*connect.Response[shoalv1.ListNetworksResponse], error) {
	resp := &shoalv1.ListNetworksResponse{}
	err := s.h.Answer(func(st *state.State) error {
		ns, err := leader.Pick(req.Msg.Refs, st.Networks, st.Network)
		for _, n := range ns {
			out := api.Network(n)
			out.EncryptingWaits = s.Steps.Network(st, n)
			resp.Networks = append(resp.Networks, out)
		}
		return err
	})
	return connect.NewResponse(resp), err
}

func (s *service) RemoveNetwork(ctx context.Context, req *connect.Request[shoalv1.RemoveNetworkRequest]) (*connect.Response[shoalv1.RemoveNetworkResponse], error) {
	_, err := s.h.ProposeWhenFree(ctx, state.Command{RemoveNetwork: &state.RemoveNetwork{Ref: req.Msg.Ref, Node: req.Msg.GetNode()}})
	return connect.NewResponse(&shoalv1.RemoveNetworkResponse{}), err
}

func (s *service) ConnectNetwork(ctx context.Context, req *connect.Request[shoalv1.ConnectNetworkRequest]) (*connect.Response[shoalv1.ConnectNetworkResponse], error) {
	addrs, err := api.Addrs("address", req.Msg.Addrs)
	if err != nil {
		return nil, leader.Invalid(err)
	}
	iface := req.Msg.GetIface()
	if iface == "" {
		s.h.Read(func(st *state.State) { iface = st.NextAttachedIface(req.Msg.GetTarget()) })
	}
	res, err := s.h.ProposeWhenFree(ctx, state.Command{ConnectNetwork: &state.ConnectNetwork{
		Network: req.Msg.GetNetwork(), Target: req.Msg.GetTarget(), Aliases: req.Msg.GetAliases(), Addrs: addrs,
		Iface: iface, MAC: req.Msg.GetMac(), Links: req.Msg.GetLinks(), Amend: req.Msg.GetAmend(),
	}})
	if err != nil {
		return nil, err
	}
	task, svc := rewired(res)
	return connect.NewResponse(&shoalv1.ConnectNetworkResponse{Task: task, Service: svc}), nil
}

func (s *service) DisconnectNetwork(ctx context.Context, req *connect.Request[shoalv1.DisconnectNetworkRequest]) (*connect.Response[shoalv1.DisconnectNetworkResponse], error) {
	res, err := s.h.ProposeWhenFree(ctx, state.Command{DisconnectNetwork: &state.DisconnectNetwork{
		Network: req.Msg.GetNetwork(), Target: req.Msg.GetTarget(),
	}})
	if err != nil {
		return nil, err
	}
	task, svc := rewired(res)
	return connect.NewResponse(&shoalv1.DisconnectNetworkResponse{Task: task, Service: svc}), nil
}

// rewired is what a connect or disconnect was done to.
func rewired(r state.Result) (task *shoalv1.Task, svc *shoalv1.Service) {
	if r.Task != nil {
		task = api.Task(*r.Task)
	}
	if r.Service != nil {
		svc = api.Service(*r.Service, 0)
	}
	return task, svc
}

func (s *service) CreateService(ctx context.Context, req *connect.Request[shoalv1.CreateServiceRequest]) (*connect.Response[shoalv1.CreateServiceResponse], error) {
	sp, err := s.serviceSpec(req.Msg.Spec)
	if err != nil {
		return nil, err
	}
	if sp.EndpointMode == "" {
		sp.EndpointMode = spec.EndpointModeVIP
	}
	id := leader.RequestID(req.Msg.Id, req.Header())
	cmd := state.Command{CreateService: &state.CreateService{ID: id, Spec: sp, Created: time.Now().UnixMilli()}}
	res, err := s.h.CreateOnce(ctx, req.Header(), cmd, s.h.ProposeWhenFree)
	if err := s.h.UnlessMade(err, func(st *state.State) bool {
		v, err := st.Service(id)
		res.Service = &v
		return err == nil && v.ID == id && v.Spec.Name == sp.Name
	}); err != nil {
		return nil, err
	}
	return connect.NewResponse(&shoalv1.CreateServiceResponse{Service: api.Service(*res.Service, 0)}), nil
}

func (s *service) UpdateService(ctx context.Context, req *connect.Request[shoalv1.UpdateServiceRequest]) (*connect.Response[shoalv1.UpdateServiceResponse], error) {
	cmd := &state.UpdateService{Ref: req.Msg.Ref, Version: req.Msg.Version}
	if len(req.Msg.RoutesFrom) > 0 {
		cmd.RoutesFrom = &req.Msg.RoutesFrom
	}
	if cmd.RoutesFrom != nil && req.Msg.Spec == nil {
		return nil, leader.Invalid(errors.New("taking routes from other services needs a spec that has them"))
	}
	if req.Msg.Spec != nil {
		sp, err := s.serviceSpec(req.Msg.Spec)
		if err != nil {
			return nil, err
		}
		cmd.Spec = &sp
	}
	if req.Msg.Replicas != nil {
		n := int(*req.Msg.Replicas)
		cmd.Replicas = &n
	}
	if cmd.Rollback = req.Msg.Rollback; cmd.Rollback && (cmd.Spec != nil || cmd.Replicas != nil) {
		return nil, leader.Invalid(errors.New("rollback of a service can't be combined with a new spec or replicas"))
	}
	if cmd.Rebalance = req.Msg.Rebalance; cmd.Rebalance && (cmd.Spec != nil || cmd.Replicas != nil || cmd.Rollback) {
		return nil, leader.Invalid(errors.New("rebalancing a service can't be combined with another change"))
	}
	if cmd.Canary = api.ToCanaryRequest(req.Msg.Canary); cmd.Canary != nil && (cmd.Rollback || cmd.Rebalance) {
		return nil, leader.Invalid(errors.New("a canary can't be combined with a rollback or with rebalancing"))
	}
	changes := cmd.Spec != nil || cmd.Replicas != nil || cmd.Rollback || cmd.Rebalance || cmd.Canary != nil
	if cmd.Promote = req.Msg.Promote; cmd.Promote && changes {
		return nil, leader.Invalid(errors.New("promoting a canary can't be combined with another change"))
	}
	if cmd.Rules = req.Msg.GetRules(); cmd.Rules != "" && (changes || cmd.Promote) {
		return nil, leader.Invalid(errors.New("the choice of a service's rules can't be combined with another change"))
	}
	if !changes && !cmd.Promote && cmd.Rules == "" {
		return nil, leader.Invalid(errors.New("update of a service: neither a spec nor replicas are given"))
	}
	if s.h.Level() >= 2 { // managers of before don't know the field
		cmd.Now = time.Now().UnixMilli()
	}
	var before state.Forecast
	s.h.Read(func(st *state.State) { before = st.Data().Forecast(cmd.Ref) })
	res, err := s.h.ProposeWhenFree(ctx, state.Command{UpdateService: cmd})
	if err != nil {
		return nil, err
	}
	out := api.Service(*res.Service, 0)
	if changes {
		out.Warnings = append(before.Warnings(res.Service), rights.ScaleWarnings(leader.UserOf(ctx), res.Service)...)
	}
	return connect.NewResponse(&shoalv1.UpdateServiceResponse{Service: out}), nil
}

func (s *service) ListServices(ctx context.Context, req *connect.Request[shoalv1.ListServicesRequest]) (*connect.Response[shoalv1.ListServicesResponse], error) {
	if err := s.h.Reports.Await(ctx, leader.Subjects{Services: req.Msg.Refs}); err != nil {
		return nil, err
	}
	resp := &shoalv1.ListServicesResponse{}
	err := s.h.Answer(func(st *state.State) error {
		ss, err := leader.Pick(req.Msg.Refs, st.Services, st.Service)
		faults := s.m.faultsByObject(st)
		for _, v := range ss {
			resp.Services = append(resp.Services, s.serviceInfo(st, v, faults))
		}
		return err
	})
	return connect.NewResponse(resp), err
}

// serviceInfo is a service with how far it is.
func (s *service) serviceInfo(st *state.State, v spec.Service, faults map[string][]*shoalv1.NodeFault) *shoalv1.Service {
	w := api.Service(v, st.Running(v.ID))
	w.Desired = int32(st.Desired(v.ID))
	w.Revision = st.Revision(v.ID)
	done, total := st.Completed(v.ID)
	w.Completed, w.ToComplete = int32(done), int32(total)
	w.Stale, w.Behind, w.Faults = int32(st.Stale(v.ID)), s.h.Reports.Behind(st, v), faults[v.ID]
	if r := st.CanaryReplicas(v.ID); w.Canary != nil {
		w.Canary.Desired, w.Canary.Running = int32(r.Desired), int32(r.Running)
	}
	if v.Spec.Attaches() {
		countBackends(st, w)
	} else if v.Spec.HasBackends() {
		backendsleader.Count(v, w)
	}
	return w
}

func (s *service) RemoveService(ctx context.Context, req *connect.Request[shoalv1.RemoveServiceRequest]) (*connect.Response[shoalv1.RemoveServiceResponse], error) {
	_, err := s.h.Propose(ctx, state.Command{RemoveService: &state.RemoveService{Ref: req.Msg.Ref}})
	return connect.NewResponse(&shoalv1.RemoveServiceResponse{}), err
}

func (s *service) CreateTask(ctx context.Context, req *connect.Request[shoalv1.CreateTaskRequest]) (*connect.Response[shoalv1.CreateTaskResponse], error) {
	nets, err := api.ToNetworkAttachments(req.Msg.Networks)
	if err != nil {
		return nil, leader.Invalid(err)
	}
	ts, err := api.ToTaskSpec(req.Msg.Spec)
	if err == nil {
		err = ts.TakeAPILabel(nil)
	}
	if err != nil {
		return nil, leader.Invalid(err)
	}
	ports, err := api.ToPorts(req.Msg.Ports)
	if err != nil {
		return nil, leader.Invalid(err)
	}
	id := leader.RequestID(req.Msg.Id, req.Header())
	name := req.Msg.Name
	if name == "" {
		name = "task-" + id[:6]
	}
	cmd := state.Command{CreateTask: &state.CreateTask{ID: id, Name: name, Node: req.Msg.Node, Spec: ts, Networks: nets,
		Ports: ports, Created: time.Now().UnixMilli(), Later: req.Msg.GetLater(), Docker: req.Msg.GetDocker()}}
	res, err := s.h.CreateOnce(ctx, req.Header(), cmd, s.h.Propose)
	if err := s.h.UnlessMade(err, func(st *state.State) bool {
		v, err := st.Task(id)
		res.Task = &v
		return err == nil && v.ID == id && v.Name == name
	}); err != nil {
		return nil, err
	}
	return connect.NewResponse(&shoalv1.CreateTaskResponse{Task: api.Task(*res.Task)}), nil
}

func (s *service) ListTasks(ctx context.Context, req *connect.Request[shoalv1.ListTasksRequest]) (*connect.Response[shoalv1.ListTasksResponse], error) {
	r := req.Msg
	about := leader.Subjects{Tasks: r.Refs}
	if r.Service != "" {
		about.Services = []string{r.Service}
	}
	if err := s.h.Reports.Await(ctx, about); err != nil {
		return nil, err
	}
	resp := &shoalv1.ListTasksResponse{}
	err := s.h.Answer(func(st *state.State) error {
		f := state.TaskFilter{All: r.All}
		if r.Service != "" {
			v, err := st.Service(r.Service)
			if err != nil {
				return err
			}
			f.Service = v.ID
		}
		if r.Node != "" {
			v, err := st.Node(r.Node)
			if err != nil {
				return err
			}
			f.Node = v.ID
		}
		ts, err := leader.Pick(r.Refs, func() []spec.Task { return st.Tasks(f) }, st.Task)
		faults := s.m.faultsByObject(st)
		for _, t := range ts {
			resp.Tasks = append(resp.Tasks, s.taskInfo(st, t, faults))
		}
		return err
	})
	return connect.NewResponse(resp), err
}

func (s *service) taskInfo(st *state.State, t spec.Task, faults map[string][]*shoalv1.NodeFault) *shoalv1.Task {
	w := api.Task(t)
	w.Faults, w.Revision, w.VolumeNote = faults[t.ID], st.TaskRevision(t.ID), st.VolumeNote(t.ID)
	w.Finding, w.Canary = cmp.Or(s.m.findingOf(t), cutOffFinding(st, t)), st.InCanary(t)
	return w
}

func (s *service) StopTask(ctx context.Context, req *connect.Request[shoalv1.StopTaskRequest]) (*connect.Response[shoalv1.StopTaskResponse], error) {
	_, err := s.h.Propose(ctx, state.Command{StopTask: &state.StopTask{Ref: req.Msg.Ref, Remove: req.Msg.Remove, Stopping: api.ToStopping(req.Msg.Stopping)}})
	return connect.NewResponse(&shoalv1.StopTaskResponse{}), err
}

func (s *service) StartTask(ctx context.Context, req *connect.Request[shoalv1.StartTaskRequest]) (*connect.Response[shoalv1.StartTaskResponse], error) {
	r := req.Msg
	res, err := s.h.Propose(ctx, state.Command{StartTask: &state.StartTask{Ref: r.Ref, Run: int(r.Run), Restart: r.Restart, Attach: r.Attach,
		Stopping: api.ToStopping(r.Stopping), Now: time.Now().UnixMilli()}})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&shoalv1.StartTaskResponse{Task: api.Task(*res.Task)}), nil
}

func (s *service) RenameTask(ctx context.Context, req *connect.Request[shoalv1.RenameTaskRequest]) (*connect.Response[shoalv1.RenameTaskResponse], error) {
	res, err := s.h.Propose(ctx, state.Command{RenameTask: &state.RenameTask{Ref: req.Msg.Ref, Name: req.Msg.Name}})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&shoalv1.RenameTaskResponse{Task: api.Task(*res.Task)}), nil
}

func (s *service) UpdateTask(ctx context.Context, req *connect.Request[shoalv1.UpdateTaskRequest]) (*connect.Response[shoalv1.UpdateTaskResponse], error) {
	c := &state.UpdateTask{Ref: req.Msg.Ref, Restart: req.Msg.Restart}
	c.Unlink, c.Docker = req.Msg.GetUnlink(), req.Msg.GetDocker()
	if r := req.Msg.Resources; r != nil {
		set := api.ToResources(r)
		c.Resources = &set
	}
	if a := req.Msg.Attached; a != nil {
		c.Attached = &state.Attached{ID: a.Id, Labels: a.Labels, Unready: leader.Clip(a.GetUnready(), leader.MaxWord), Unpublish: a.GetUnpublish(), Aliases: map[string][]string{}}
		for _, n := range a.Networks {
			c.Attached.Aliases[n.Network] = n.Aliases
		}
	}
	res, err := s.h.Propose(ctx, state.Command{UpdateTask: c})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&shoalv1.UpdateTaskResponse{Task: api.Task(*res.Task)}), nil
}

func (s *service) ListNodes(_ context.Context, req *connect.Request[shoalv1.ListNodesRequest]) (*connect.Response[shoalv1.ListNodesResponse], error) {
	return leader.ReadList(s.h, req.Msg, s.nodeList)
}

func (s *service) nodeList(st *state.State, req *shoalv1.ListNodesRequest) (*shoalv1.ListNodesResponse, error) {
	resp := &shoalv1.ListNodesResponse{}
	ns, err := leader.Pick(req.Refs, st.Nodes, st.Node)
	dark, port := s.m.reach.Unreached(st), 0
	if c, ok := st.Cluster(); ok {
		port = c.DataPathPort
	}
	for _, n := range ns {
		info := s.nodeInfo(n)
		info.Findings = s.m.nodeFindings(st, n)
		info.Unreached, info.Ways = dark[n.ID], s.Board.Of(n)
		if text := pathText(st, n, info.Unreached, port); text != "" {
			info.Message = strings.TrimPrefix(info.Message+"; "+text, "; ")
		}
		resp.Nodes = append(resp.Nodes, info)
	}
	return resp, err
}

func (s *service) nodeInfo(n spec.Node) *shoalv1.NodeInfo {
	info := api.Node(n)
	info.Leader = n.ID == s.m.cfg.Node.ID // only the leader answers
	info.Voter = n.Role == spec.RoleManager && s.m.Counted(n.ID)
	if l := s.m.learning(n); l != "" {
		info.Message = strings.TrimPrefix(info.Message+"; "+l, "; ")
	}
	return info
}

func (s *service) UpdateNode(ctx context.Context, req *connect.Request[shoalv1.UpdateNodeRequest]) (*connect.Response[shoalv1.UpdateNodeResponse], error) {
	r := req.Msg
	if r.Role != nil && *r.Role == spec.RoleWorker && !leader.CallOf(ctx).Repeats() {
		if err := s.h.Answer(func(st *state.State) error { return s.lastManager(st, r.Ref, "made a worker") }); err != nil {
			return nil, err
		}
		if err := s.retire(r.Ref); err != nil {
			return nil, err
		}
	}
	res, err := s.h.Propose(ctx, state.Command{UpdateNode: &state.UpdateNode{Ref: r.Ref, Name: r.Name, Role: r.Role, Availability: r.Availability, SetLabels: r.SetLabels, RemoveLabels: r.RemoveLabels}})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&shoalv1.UpdateNodeResponse{Node: s.nodeInfo(*res.Node)}), nil
}

// retire takes a manager that is to be a worker out of raft. It comes first: the node
// stops its raft as soon as it hears of its new role, and a majority must not count
// on it then. The leader hands over, and the next one does it.
func (s *service) retire(ref string) error {
	var n spec.Node
	if err := s.h.Answer(func(st *state.State) (err error) { n, err = st.Node(ref); return err }); err != nil {
		return err
	}
	if n.Role != spec.RoleManager {
		return nil
	}
	if n.ID == s.m.cfg.Node.ID {
		if err := s.m.raft.LeadershipTransfer().Error(); err != nil {
			return connect.NewError(connect.CodeUnavailable, fmt.Errorf("node %s is the leader, and no other manager can take over now: %w", n.Name, err))
		}
		return leader.NotLeader()
	}
	s.m.managing(n.ID, false) // not to be added again meanwhile
	if err := s.m.raft.RemoveServer(raft.ServerID(n.ID), 0, proposeTimeout).Error(); err != nil {
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf("remove node %s from the managers: %w", n.Name, err))
	}
	return nil
}

// errLastManager refuses what would leave nobody to decide anything.
type errLastManager struct{ error }

// Is makes it an ErrInUse.
func (errLastManager) Is(target error) bool { return target == state.ErrInUse }

// lastManager refuses to take away the only manager that has a vote and lives.
func (s *service) lastManager(st *state.State, ref, what string) error {
	n, err := st.Node(ref)
	if err != nil || n.Role != spec.RoleManager || !s.m.Counted(n.ID) {
		return err
	}
	learning := ""
	for _, o := range st.Nodes() {
		if o.ID == n.ID || o.Role != spec.RoleManager || o.Status == spec.NodeDown {
			continue
		}
		if s.m.Counted(o.ID) {
			return nil
		}
		learning = o.Name
	}
	if learning != "" {
		return errLastManager{fmt.Errorf("node %s is the last working manager and can't be %s yet: node %s takes over once it has the managers' log, which 'shoal node ls' shows", n.Name, what, learning)}
	}
	return errLastManager{fmt.Errorf("node %s is the last working manager and can't be %s: promote another node first, with 'shoal node promote NODE'", n.Name, what)}
}

func (s *service) RemoveNode(ctx context.Context, req *connect.Request[shoalv1.RemoveNodeRequest]) (*connect.Response[shoalv1.RemoveNodeResponse], error) {
	if first, repeated := leader.FirstResult(ctx); repeated {
		return connect.NewResponse(&shoalv1.RemoveNodeResponse{}), leader.ErrorOf(first)
	}
	var n spec.Node
	err := s.h.Answer(func(st *state.State) (err error) {
		if n, err = st.Node(req.Msg.Ref); err != nil {
			return err
		}
		return s.lastManager(st, n.ID, "removed")
	})
	if err != nil {
		return nil, err
	}
	if n.ID == s.m.cfg.Node.ID && req.Msg.GetForce() {
		// The others stop following a leader that is no node. One of two managers could then never elect itself.
		return nil, s.retire(n.ID)
	}
	// The state first: it can refuse. Raft's voters follow at once, or by
	// keepVoters if this manager ends in between.
	if err := s.m.removeNode(ctx, n.ID, req.Msg.Force); err != nil {
		return nil, err
	}
	if n.Role == spec.RoleManager {
		if err := s.m.raft.RemoveServer(raft.ServerID(n.ID), 0, proposeTimeout).Error(); err != nil {
			s.h.Log.Warn("can't remove a Raft voter; retrying", "node", n.Name, "error", err)
		}
	}
	return connect.NewResponse(&shoalv1.RemoveNodeResponse{}), nil
}

// AdmitManager lets a manager that has no store, or has lost it, begin anew.
func (s *service) AdmitManager(_ context.Context, req *connect.Request[shoalv1.AdmitManagerRequest]) (*connect.Response[shoalv1.AdmitManagerResponse], error) {
	err := s.h.Answer(func(st *state.State) error {
		n, ok := st.NodeByID(req.Msg.Node)
		if !ok {
			return &state.NotFoundError{Kind: "node", Ref: req.Msg.Node}
		}
		if n.Role != spec.RoleManager {
			return connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("node %s is not a manager", n.Name))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	a, err := s.m.readmit(req.Msg.Node)
	if err != nil {
		var ce *connect.Error
		if errors.As(err, &ce) {
			return nil, err
		}
		return nil, connect.NewError(connect.CodeUnavailable, err)
	}
	return connect.NewResponse(&shoalv1.AdmitManagerResponse{Term: a.Term, Leader: a.Leader, Index: a.Index}), nil
}

func clusterInfo(c state.Cluster) *shoalv1.Cluster {
	out := &shoalv1.Cluster{Id: c.ID, SubnetSize: int32(c.SubnetSize), DataPathPort: int32(c.DataPathPort), Encrypt: c.Encrypt, Mesh: c.Mesh}
	for _, p := range c.Pools {
		out.AddressPools = append(out.AddressPools, p.String())
	}
	return out
}

// maxFaults bounds what a node may have the leader keep of what it says it can't do.
const maxFaults = 1000

func bounded(fs []*shoalv1.ReportRequest_Fault) []*shoalv1.ReportRequest_Fault {
	fs = fs[:min(len(fs), maxFaults)]
	for _, f := range fs {
		f.Object = f.Object[:min(len(f.Object), leader.MaxFault)]
		f.Message = leader.Clip(f.Message, leader.MaxFault)
		f.Cause = api.Cause(cause.Bounded(api.ToCause(f.Cause)))
	}
	return fs
}

// Report takes a node's sign of life and its tasks' statuses.
func (s *service) Report(ctx context.Context, req *connect.Request[shoalv1.ReportRequest]) (*connect.Response[shoalv1.ReportResponse], error) {
	r := req.Msg
	if !s.m.IsLeader() {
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
	bound(r)
	now, err := withAddrs(known, r, s.h.Level())
	if err != nil {
		return nil, leader.Invalid(err)
	}
	if now.Addr != known.Addr && !spec.InMesh(now.Addr) && answersAt(ctx, s.m.cfg.Peer, known) {
		return nil, runsElsewhere(known)
	}
	s.m.seen(r.Node)
	s.m.halts(r.Node, r.Halting)
	s.m.parts.Hear(known, r) // first, or Watch would show its old report as up to date
	s.h.Reports.Follows(r.Node, r.Applied)
	s.m.failing(r.Node, bounded(r.Faults))
	s.m.finds(r.Node, r.Findings)
	s.m.managing(r.Node, r.ManagerReady)
	s.m.showing(r.Node, r.CertificateRoot)
	s.m.runs(r.Node, int(r.Level))
	s.m.sees(r.Node, gossipSeen{newest: r.GossipKey, used: r.GossipKeyUsed, locked: r.Locked})
	if r.Addr != "" {
		now.ControlPort, now.GossipPort, now.DataPath = int(r.ControlPort), int(r.GossipPort), r.DataPath
		now.Platform, now.Containers, now.ContainersWhy = r.Platform, r.Containers, r.ContainersWhy
		now = s.m.withLevel(now, r.Level, r.Build)
		now = s.m.withCapacity(now, r.NanoCpus, r.Memory, r.EngineLabels)
		now = s.m.parts.Amend(now, r)
	}
	// First, so that a node which becomes ready has its devices.
	if err := s.LANs.Store(ctx, r.Node, r.GetLan()); err != nil {
		return nil, err
	}
	if known.Status != spec.NodeReady && !r.Wiring && !r.Halting || !now.SameOfItself(known) {
		if err := s.h.Reports.Spend(ctx, r.Node); err != nil {
			return nil, err
		}
		if err := s.m.refreshNode(ctx, now); err != nil {
			return nil, err
		}
	}
	if err := s.m.reach.Hear(ctx, r.Node, pathsOf(r), func() error { return s.h.Reports.Spend(ctx, r.Node) }); err != nil {
		return nil, err
	}
	confirms := false
	if r.GetTasksKnown() {
		s.h.Read(func(st *state.State) { confirms = st.Data().Unconfirmed(r.GetNode()) })
	}
	if len(r.Tasks) > 0 || confirms {
		cmd := &state.ReportTasks{Node: r.Node, Now: time.Now().UnixMilli(), Tasks: map[string]spec.TaskStatus{}}
		cmd.Complete = confirms
		level := s.h.Level()
		for id, t := range r.Tasks {
			st, err := api.ToTaskStatus(t)
			if err != nil {
				return nil, leader.Invalid(fmt.Errorf("task %s: %w", id, err))
			}
			st.Cause = cause.At(level, cause.Bounded(st.Cause))
			cmd.Tasks[id] = st
		}
		if s.m.ownTasks(cmd); len(cmd.Tasks) > 0 || confirms {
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
	return connect.NewResponse(&shoalv1.ReportResponse{WantImages: s.Holds(r), VolumesIndex: volumes}), nil
}

// CheckEndpoints tells a node what the managers did not give of what others say they
// have.
func (s *service) CheckEndpoints(_ context.Context, req *connect.Request[shoalv1.CheckEndpointsRequest]) (*connect.Response[shoalv1.CheckEndpointsResponse], error) {
	var eps []spec.Endpoint
	for _, c := range req.Msg.Claims {
		e := spec.Endpoint{Node: c.GetNode(), Task: c.GetTask(), TaskName: c.GetTaskName(), Service: c.GetService(), Network: c.GetNetwork(), Aliases: c.GetAliases()}
		e.Tenure = c.GetTenure()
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
	return connect.NewResponse(resp), nil
}
