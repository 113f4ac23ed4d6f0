package state

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/ipam"
	"github.com/shoalnet/shoal/spec"
)

// State is all that raft replicates. Make one with New or Restore.
type State struct {
	rules      int    // that the command at hand is judged by; else the newest
	level      int    // the cluster's, see Level
	index      uint64 // of the last command
	cluster    *Cluster
	settings   Settings
	trust      *Trust
	defaultNet string // ID
	networks   map[string]*network
	services   map[string]*service // also those that wait for their last task
	tasks      map[string]*task
	nodes      map[string]*node
	blobs      map[string]*spec.Blob // secrets and configs
	volumes    volumes
	fetches    fetches
	variants   variants
	deploys    Deploys
	histories  Histories
	writers    writers
	outside    outside
	lans       lans
	addresses  []spec.Address // floating, by ID; replaced, never changed

	users    users
	notices  Notices
	backups  Backups
	audit    auditLog
	requests Requests

	proxy        ProxySettings
	certificates certificates
	routing      routing // an index; not part of a snapshot

	// Next-fit cursors.
	lastSubnet netip.Prefix
	lastVNI    uint32
	lastNumber int
	seq        uint64 // of tasks

	// Indices; not part of a snapshot.
	netNames  map[string]string   // name → ID, without bridges
	svcNames  map[string]string   // without removed services
	removed   map[string]*service // those that wait for their last task
	taskNames taskNames           // without standalone tasks that are being removed
	nodeNames map[string][]string // a node that is down may share its name with its successor
	vnis      map[uint32]string
	numbers   map[int]string
	events    []Event    // not taken yet
	changed   uint64     // index of the last change to what every assignment shows
	gone      []departed // the newest services, tasks and nodes that are no more, oldest first
	goneFrom  uint64     // gone tells all of the time after this index
	stirred   uint64     // index of the last change that any service may have to be planned anew for
	stirs     []stir     // the newest reasons to plan single services anew, oldest first
	stirsFrom uint64     // stirs tells all of the time after this index
	listed    uint64     // index of the last change to the list of nodes, but for certificates
	certified uint64     // index of the last change to a node's certificate
	hasOld    bool       // a node has a lower feature level than levels.V0_2

	surroundings *surroundings
	dismissals   dismissals
	everywhere   map[string]bool     // networks that published ports lead to, by ID
	publishers   map[uint16][]string // sorted names of the services that publish a port
	svcFolds     map[string]int      // how many of svcNames are this one in lower case
	standalone   map[string]*task    // tasks without a service
	order        []*node             // by ID
	position     map[string]int      // in order, by ID

	// Of the command at hand.
	marked    []string // see Effect
	uncounted []*node
	renewed   []*service
}

type network struct {
	spec.Network
	spaces  []*ipam.Space // one per subnet
	resting resting
	around  *surroundings

	hosts     map[string]*node    // that have a task with an address on it
	rehosted  uint64              // index of the last change of hosts
	services  map[string]*service // that are on it, or were
	published int                 // services whose ports lead to it
}

type service struct {
	spec.Service
	removed bool
	rev     uint64  // index of the last change of what its tasks are made from
	prevRev uint64  // rev of Previous
	tasks   []*task // by slot, then age
	stirred uint64  // index of the last change to it or its tasks
	past    jobPast
	// failsOver: it was stored before levels.V0_3, and nobody has set OnMissingVolume since.
	failsOver bool
	storage   *storage // nil below levels.V1_2
	isCanary  bool     // it is the copy that newVersion returns

	networks []*network // that it is on, or was
	toAll    bool       // its last change concerned all nodes
	// dismissed is the index at which one of its lost replicas was last dismissed. It is not in a snapshot.
	dismissed uint64
}

type task struct {
	taskRecord
	seq     uint64         // age
	rev     uint64         // the service's when it was made
	started int64          // when it was first seen running; Unix milliseconds, leader's clock; 0: never
	ended   int64          // when it was seen to have ended
	was     spec.TaskState // before it was lost; 0: never, or its node has said since that it lives
	heard   uint64         // index at which its node's word was the newer one of its runs; not in a snapshot, after which all is told anew
	volumes taskVolumes
	asked   []spec.Port // Ports as they were asked for, if some have no number
	recall  string      // why it was taken off its node; empty: it wasn't
	// endedFor says why the managers have ended it.
	endedFor string
}

type node struct {
	spec.Node
	tasks   map[string]*task // assigned to it, by ID
	changed uint64           // index of the last change to what its assignment shows, beside what every one does
	// expelled: it was a manager, and the cluster was made anew without it. It is
	// still listed for people, and counts nowhere.
	expelled bool
	devices  []spec.Device  // that can be parents; other nodes aren't told of them
	addrs    []netip.Prefix // of its machine, as it has reported them

	networks  map[string]bool // on which its tasks have addresses, by ID
	live      int             // tasks
	unended   int             // tasks
	uncounted bool            // these three are out of date
}

// Result of a command. The object is the one made, changed or removed, as it is
// then.
type Result struct {
	Err     error
	Cluster *Cluster
	Network *spec.Network
	Service *spec.Service
	Task    *spec.Task
	Node    *spec.Node
	Blob    *spec.Blob
	Move    *spec.VolumeMove
	Address *spec.Address
	User    *spec.User
	Note    string // see Request
	Deploy  int    // of ChangeHistory: the number of the new record
	Stale   bool   // of ChangeHistory: another deploy has changed the stack since its Version
	Applied int    // of Schedule: operations carried out
	Skipped int    // of Schedule: operations whose precondition no longer held
}

// New returns the state before init.
func New() *State {
	s := &State{
		routing:  newRouting(),
		rules:    Level,
		networks: map[string]*network{}, services: map[string]*service{}, tasks: map[string]*task{}, nodes: map[string]*node{}, blobs: map[string]*spec.Blob{},
		netNames: map[string]string{}, svcNames: map[string]string{}, removed: map[string]*service{},
		taskNames: taskNames{}, nodeNames: map[string][]string{}, vnis: map[uint32]string{}, numbers: map[int]string{},
		everywhere: map[string]bool{}, svcFolds: map[string]int{}, standalone: map[string]*task{}, position: map[string]int{},
		audit: newAuditLog(), publishers: map[uint16][]string{},
	}
	s.volumes, s.users, s.certificates = volumes{newLedger(), s}, newUsers(s), newCertificates(s)
	s.writers.env, s.fetches, s.variants = s, fetches{}, variants{}
	s.deploys, s.histories = Deploys{s, map[string]*deploy{}}, Histories{s, map[string]*History{}}
	s.surroundings = newSurroundings(s)
	s.lans = lans{s.networks, s.netNames, s.nodes, s.services, s, s.surroundings}
	s.outside = outside{s, s.networks, map[string]*service{}}
	return s
}

// Index is that of the last command applied, refused ones included.
func (s *State) Index() uint64 { return s.index }

// Cluster returns what was fixed at init; false before.
func (s *State) Cluster() (Cluster, bool) {
	if s.cluster == nil {
		return Cluster{}, false
	}
	return *s.cluster, true
}

// Networks returns all networks, by name.
func (s *State) Networks() []spec.Network {
	out := make([]spec.Network, 0, len(s.networks))
	for _, n := range s.networks {
		out = append(out, n.Network)
	}
	slices.SortFunc(out, func(a, b spec.Network) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return out
}

// Network finds a network by ref.
func (s *State) Network(ref string) (spec.Network, error) {
	n, err := s.network(ref)
	if err != nil {
		return spec.Network{}, err
	}
	return n.Network, nil
}

func (s *State) network(ref string) (*network, error) {
	if n := s.networks[ref]; n != nil {
		return n, nil
	}
	if id, ok := s.netNames[ref]; ok {
		return s.networks[id], nil
	}
	if n, err := bridgeNamed(s.networks, ref); n != nil || err != nil {
		return n, err
	}
	return byPrefix("network", ref, s.networks, nil)
}

// Services returns all services, by name. Removed ones are gone at once.
func (s *State) Services() []spec.Service {
	out := make([]spec.Service, 0, len(s.services))
	for _, v := range s.services {
		if !v.removed {
			out = append(out, v.Service)
		}
	}
	slices.SortFunc(out, func(a, b spec.Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
	return out
}

// Service finds a service by ref.
func (s *State) Service(ref string) (spec.Service, error) {
	v, err := s.service(ref)
	if err != nil {
		return spec.Service{}, err
	}
	return v.Service, nil
}

func (s *State) service(ref string) (*service, error) {
	if v := s.services[ref]; v != nil && !v.removed {
		return v, nil
	}
	if id, ok := s.svcNames[ref]; ok {
		return s.services[id], nil
	}
	return byPrefix("service", ref, s.services, func(v *service) bool { return !v.removed })
}

// TaskStates counts the tasks that are kept, by their state.
func (s *State) TaskStates() map[spec.TaskState]int {
	out := map[spec.TaskState]int{}
	for _, t := range s.tasks {
		out[t.Status.State]++
	}
	return out
}

// Running counts the replicas of a service that run and are meant to, without those of a canary.
func (s *State) Running(serviceID string) int {
	v, n := s.services[serviceID], 0
	if v != nil {
		for _, t := range v.oldVersion().tasks {
			if t.Desired == spec.DesiredRunning && t.Status.State == spec.TaskRunning {
				n++
			}
		}
	}
	return n
}

// Stale counts the tasks of a service that are to be replaced, as the service
// has been changed since they were made.
func (s *State) Stale(serviceID string) int {
	v, n := s.services[serviceID], 0
	if v != nil {
		for _, t := range v.oldVersion().tasks {
			if t.Live() && t.rev != v.rev {
				n++
			}
		}
	}
	return n
}

// Revision returns a number that changes with what a service's tasks run. 0: there is no
// such service.
func (s *State) Revision(serviceID string) uint64 {
	if v := s.services[serviceID]; v != nil {
		return v.rev
	}
	return 0
}

// TaskRevision returns the Revision that a task's service had when the task was made.
func (s *State) TaskRevision(taskID string) uint64 {
	if t := s.tasks[taskID]; t != nil {
		return t.rev
	}
	return 0
}

// TaskFilter selects tasks; its zero value takes those that live or are meant to.
type TaskFilter struct {
	Service string // ID; empty: any
	Node    string // ID; empty: any
	// All: also tasks that have ended, or are to end. Without it, a task is
	// listed while it is desired to run and its program runs or will, and
	// while it is being stopped.
	All bool
}

// Tasks returns the tasks that f selects: by name of their service or their own
// name, then slot, newest first.
func (s *State) Tasks(f TaskFilter) []spec.Task {
	var out []*task
	add := func(t *task) {
		if (f.Service == "" || t.Service == f.Service || t.Backs(f.Service)) && (f.Node == "" || t.Node == f.Node) && (f.All || !t.Status.State.Ended()) {
			out = append(out, t)
		}
	}
	switch {
	case f.Service != "":
		if v := s.services[f.Service]; v != nil {
			for _, t := range v.tasks {
				add(t)
			}
			for _, t := range s.backends(v) {
				add(t)
			}
		}
	case f.Node != "":
		if n := s.nodes[f.Node]; n != nil {
			for _, t := range n.tasks {
				add(t)
			}
		}
	default:
		for _, t := range s.tasks {
			add(t)
		}
	}
	return s.sorted(out)
}

func (s *State) sorted(ts []*task) []spec.Task {
	key := func(t *task) string {
		if v := s.services[t.Service]; v != nil {
			return v.Spec.Name
		}
		return t.Name
	}
	slices.SortFunc(ts, func(a, b *task) int {
		if a.Service != b.Service || a.Service == "" {
			if c := cmp.Or(cmp.Compare(key(a), key(b)), cmp.Compare(a.Service, b.Service)); c != 0 {
				return c
			}
		}
		return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(b.seq, a.seq))
	})
	out := make([]spec.Task, len(ts))
	for i, t := range ts {
		out[i] = t.whole()
	}
	return out
}

// Task finds a task by ref.
func (s *State) Task(ref string) (spec.Task, error) {
	t, err := s.task(ref)
	if err != nil {
		return spec.Task{}, err
	}
	return t.whole(), nil
}

func (s *State) task(ref string) (*task, error) {
	if t := s.tasks[ref]; t != nil {
		return t, nil
	}
	if s.taskNames.has(ref) {
		return s.taskNames.find(ref)
	}
	return byPrefix("task", ref, s.tasks, nil)
}

// Nodes returns all nodes, by name, then ID.
func (s *State) Nodes() []spec.Node {
	return s.NodesWhere(func(*spec.Node) bool { return true })
}

// NodesWhere returns the nodes for which ok is true, by name, then ID. ok must not change them.
func (s *State) NodesWhere(ok func(*spec.Node) bool) []spec.Node {
	nodes := slices.DeleteFunc(slices.Clone(s.order), func(n *node) bool { return !ok(&n.Node) })
	slices.SortFunc(nodes, func(a, b *node) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	out := make([]spec.Node, len(nodes))
	for i, n := range nodes {
		out[i] = n.Node
	}
	return out
}

func byName(a, b spec.Node) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
}

// NodeByID finds a node by its whole ID.
func (s *State) NodeByID(id string) (spec.Node, bool) {
	n := s.nodes[id]
	if n == nil {
		return spec.Node{}, false
	}
	return n.Node, true
}

// TaskByID finds a task by its whole ID.
func (s *State) TaskByID(id string) (spec.Task, bool) {
	if t := s.tasks[id]; t != nil {
		return t.whole(), true
	}
	return spec.Task{}, false
}

// ServiceByID finds a service by its whole ID.
func (s *State) ServiceByID(id string) (spec.Service, bool) {
	if v := s.services[id]; v != nil && !v.removed {
		return v.Service, true
	}
	return spec.Service{}, false
}

// HasNodes tells whether there is any node.
func (s *State) HasNodes() bool { return len(s.nodes) > 0 }

// Node finds a node by ref. Of several nodes of one name, one that is not down
// is meant.
func (s *State) Node(ref string) (spec.Node, error) {
	n, err := s.node(ref)
	if err != nil {
		return spec.Node{}, err
	}
	return n.Node, nil
}

func (s *State) node(ref string) (*node, error) {
	ids := s.nodeNames[ref]
	if n := s.nodes[ref]; n != nil {
		return n, nil
	}
	if len(ids) == 0 {
		return byPrefix("node", ref, s.nodes, nil)
	}
	up := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return s.nodes[id].Status == spec.NodeDown })
	if len(up) > 0 {
		ids = up
	}
	if len(ids) > 1 {
		return nil, ambiguous("node", ref, slices.Values(ids))
	}
	return s.nodes[ids[0]], nil
}

// RunsOn tells whether there is a task of that ID on a node.
func (s *State) RunsOn(task, node string) bool {
	t := s.tasks[task]
	return t != nil && t.Node == node
}

// TasksOfNode returns every task assigned to a node, in the order of Tasks.
func (s *State) TasksOfNode(id string) []spec.Task { return s.Tasks(TaskFilter{Node: id, All: true}) }

// byPrefix finds an object by a unique prefix of its ID.
func byPrefix[T any](kind, ref string, all map[string]*T, visible func(*T) bool) (*T, error) {
	var hits []string
	if ref != "" && len(ref) < spec.IDLen {
		for id, v := range all {
			if strings.HasPrefix(id, ref) && (visible == nil || visible(v)) {
				hits = append(hits, id)
			}
		}
	}
	switch len(hits) {
	case 0:
		return nil, &NotFoundError{kind, ref}
	case 1:
		return all[hits[0]], nil
	}
	return nil, ambiguous(kind, ref, slices.Values(hits))
}

func ambiguous(kind, ref string, ids iter.Seq[string]) error {
	m := slices.Sorted(ids)
	return &AmbiguousError{kind, ref, m[:min(len(m), 10)]}
}

// holds tells whether the task has addresses that nobody else may get.
func (t *task) holds() bool { return t.Node != "" && !t.Status.Released }

func (t *task) holder() string { return "task " + t.Name }

func (v *service) holder() string { return "service " + v.Spec.Name }

// Apply carries one command out. It never panics; a command that is refused
// changes nothing but Index, the audit log and Requests. The index must grow with each call.
func (s *State) Apply(index uint64, c Command) Result {
	s.index, s.rules, s.marked = index, c.Rules, s.marked[:0]
	defer s.reindex()
	defer func() { s.rules = Level }()
	if err := c.check(); err != nil {
		return Result{Err: err}
	}
	if s.cluster == nil && c.InitCluster == nil {
		return Result{Err: failf(ErrInvalid, "there is no cluster yet: create one with 'shoal init'")}
	}
	if c.Request != nil {
		if first, repeated := s.requests.Result(c.Request.ID); repeated {
			return first
		}
	}
	s.stir(c)
	was, r := s.histories.before(c), Result{Err: s.histories.admit(c.Deploy)}
	if r.Err == nil {
		r = s.dispatch(c)
	}
	if r.Err == nil && r.Service != nil && c.Private != nil {
		nameScopes{s}.hide(*c.Private, r.Service)
	}
	if c.Request != nil {
		r.Note = c.Request.Note
		s.requests.remember(c.Request.ID, index, s.withoutLogins(r))
	}
	s.deploys.follow(c, r)
	if r.Err == nil {
		s.histories.follow(c, was)
	}
	if r.Err == nil && c.releasesBlobs() {
		s.sweepBlobs()
	}
	if c.Audit != nil {
		s.auditCommand(*c.Audit, r.Err)
	}
	return r
}

func (s *State) dispatch(c Command) Result {
	switch {
	case c.InitCluster != nil:
		return s.initCluster(c.InitCluster)
	case c.CreateNetwork != nil:
		return s.createNetwork(c.CreateNetwork)
	case c.RemoveNetwork != nil:
		return s.removeDespiteLost(c.RemoveNetwork)
	case c.UpdateNetwork != nil:
		return s.updateNetwork(c.UpdateNetwork)
	case c.ConnectNetwork != nil:
		return s.connectNetwork(c.ConnectNetwork)
	case c.DisconnectNetwork != nil:
		return s.disconnectNetwork(c.DisconnectNetwork)
	case c.CreateService != nil:
		return s.createService(c.CreateService)
	case c.UpdateService != nil:
		return s.updateService(c.UpdateService)
	case c.JudgeCanary != nil:
		return s.judgeCanary(c.JudgeCanary)
	case c.ObserveBackends != nil:
		return s.outside.observe(c.ObserveBackends)
	case c.RemoveService != nil:
		return s.removeService(c.RemoveService)
	case c.CreateTask != nil:
		return s.createTask(c.CreateTask)
	case c.StopTask != nil:
		return s.stopTask(c.StopTask)
	case c.StartTask != nil:
		return s.startTask(c.StartTask)
	case c.RenameTask != nil:
		return s.renameTask(c.RenameTask)
	case c.UpdateTask != nil:
		return s.updateTask(c.UpdateTask)
	case c.NoteRemoteChange != nil:
		s.settings.noteRemoteChange(*c.NoteRemoteChange, s.event)
		return Result{}
	case c.UpsertNode != nil:
		return s.bindNode(s.upsertNode(c.UpsertNode))
	case c.UpdateNode != nil:
		return s.bindNode(s.updateNode(c.UpdateNode))
	case c.SetNodeStatus != nil:
		return s.setNodeStatus(c.SetNodeStatus)
	case c.SetCutOff != nil:
		return c.SetCutOff.apply(s.nodes, s.setNode)
	case c.ReportLAN != nil:
		return s.lans.report(c.ReportLAN)
	case c.RemoveNode != nil:
		return s.removeNode(c.RemoveNode)
	case c.ReportTasks != nil:
		return s.reportTasks(c.ReportTasks)
	case c.RotateToken != nil:
		return s.rotateToken(c.RotateToken)
	case c.RotateRoot != nil:
		return s.rotateRoot(c.RotateRoot)
	case c.DropRoot != nil:
		return s.dropRoot(c.DropRoot)
	case c.Certify != nil:
		return s.certify(c.Certify)
	case c.SetLapses != nil:
		s.trust = c.SetLapses.in(s.trust)
		return Result{}
	case c.RotateUnlock != nil:
		return s.rotateUnlock(c.RotateUnlock)
	case c.CreateBlob != nil:
		return s.createBlob(c.CreateBlob)
	case c.UpdateBlob != nil:
		return s.updateBlob(c.UpdateBlob)
	case c.ReplaceBlob != nil:
		return s.replaceBlob(c.ReplaceBlob)
	case c.RemoveBlob != nil:
		return s.removeBlob(c.RemoveBlob)
	case c.SetGossipKeys != nil:
		return s.setGossipKeys(c.SetGossipKeys)
	case c.UpdateProxy != nil:
		return s.updateProxy(c.UpdateProxy)
	case c.ChangeCertificates != nil:
		return s.certificates.change(c.ChangeCertificates)
	case c.SetEncryption != nil:
		return s.setEncryption(c.SetEncryption)
	case c.Convert != nil:
		return s.Conversions().apply(c.Convert)
	case c.ReportVolumes != nil:
		return s.volumes.report(c.ReportVolumes)
	case c.MoveVolume != nil:
		return s.volumes.move(c.MoveVolume)
	case c.ChangeStandby != nil:
		return Result{Err: s.volumes.changeStandby(c.ChangeStandby)}
	case c.ChangeBackups != nil:
		return Result{Err: s.backups.change(c.ChangeBackups)}
	case c.ReportImage != nil:
		return s.fetches.report(c.ReportImage)
	case c.NoteVariants != nil:
		return s.variants.note(c.NoteVariants, s.services)
	case c.StepJob != nil:
		return jobRuns{s}.step(s.services[c.StepJob.Service], c.StepJob)
	case c.NoteDeploy != nil:
		return Result{Err: s.deploys.note(c.NoteDeploy)}
	case c.ChangeHistory != nil:
		return s.histories.change(c.ChangeHistory)
	case c.ForgetRequests != nil:
		return s.requests.forget(c.ForgetRequests)
	case c.EndLeases != nil:
		return s.writers.end(c.EndLeases)
	case c.HoldLease != nil:
		return s.writers.hold(c.HoldLease, s.tasks[c.HoldLease.Task])
	case c.StepClock != nil:
		return clock{s, s.tasks, s.services}.step(c.StepClock.By)
	case c.UpdateCluster != nil:
		return s.updateCluster(c.UpdateCluster)
	case c.ChangeAddress != nil:
		return s.changeAddress(c.ChangeAddress)
	case c.ChangeUser != nil:
		return s.users.change(c.ChangeUser)
	case c.ChangeNotices != nil:
		return Result{Err: s.notices.change(c.ChangeNotices, s)}
	case c.RecordAudit != nil:
		return s.recordAudit(c.RecordAudit)
	case c.OpenCluster != nil:
		return s.openCluster(c.OpenCluster)
	case c.EnableMesh != nil:
		return s.enableMesh()
	case c.RaiseLevel != nil:
		return s.raiseLevel(c.RaiseLevel)
	default:
		return s.schedule(c.Schedule)
	}
}

// checkID refuses an ID that can't be a key or is taken by any object.
func (s *State) checkID(kind, id string) error {
	if id == "" || len(id) > 64 || strings.ContainsAny(id, " \t\r\n/") {
		return failf(ErrInvalid, "%s ID %q: use 1 to 64 characters without spaces and slashes", kind, id)
	}
	taken := ""
	if _, ok := s.networks[id]; ok {
		taken = "network"
	} else if _, ok := s.services[id]; ok {
		taken = "service"
	} else if _, ok := s.tasks[id]; ok {
		taken = "task"
	} else if b, ok := s.blobs[id]; ok {
		taken = string(b.Kind)
	} else if _, ok := s.nodes[id]; ok && kind != "node" {
		taken = "node"
	}
	if taken != "" {
		return failf(ErrExists, "ID %s is taken by a %s", id, taken)
	}
	return nil
}

// undo reverts what a command did before it was refused, newest first.
type undo []func()

func (u *undo) add(f func()) { *u = append(*u, f) }

func (u undo) run() {
	for _, f := range slices.Backward(u) {
		f()
	}
}
