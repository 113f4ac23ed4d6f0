package ui

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
	"github.com/shoalnet/shoal/spec"
)

const (
	// gather is how long changes are collected before the changed objects are read.
	gather = 150 * time.Millisecond
	// Whole lists are read every listEvery, plus perObject for each object. Between them, the
	// cluster's events tell which objects to read again.
	listEvery = time.Second
	listWait  = 30 * time.Second
	// leaderWait is how long the list of nodes may take before the page says that it is out of date.
	leaderWait = 5 * time.Second
	maxRead    = 500 // objects in one call
	maxEvents  = 1000
	// examineEvery is the shortest time between two runs of doctor on a node.
	examineEvery = 5 * time.Second
)

// feed reads the cluster, and keeps a board up to date.
type feed struct {
	*board
	c      *client.Client
	doctor *problems.Examiner
	output lastLines
	// mayRead reports whether c may read a service's logs.
	mayRead func(*shoalv1.Service) bool

	changedMu sync.Mutex
	changed   map[key]bool // services by name

	// The rest is of run alone.
	self      map[string]string // this node's name by its ID
	nodes     []*shoalv1.NodeInfo
	nodeNames client.Names
	services  map[string]string           // IDs by name
	tasksOf   map[string]map[string]bool  // by service ID; "": tasks of their own
	problems  map[string]problems.Problem // by service ID
	volumes   problems.Volumes
	networks  []*shoalv1.Network
	spans     problems.Spans
	managers  managers
	listsDue  time.Time
	nodesDue  time.Time
}

// managers says whether the page is up to date.
type managers struct {
	Error string `json:"error,omitempty"` // why the managers can't be asked
	Since int64  `json:"since,omitempty"`
}

func newFeed(c *client.Client, mayRead func(*shoalv1.Service) bool) *feed {
	return &feed{board: newBoard(), c: c, mayRead: mayRead, doctor: &problems.Examiner{Client: c, Every: examineEvery}, changed: map[key]bool{},
		services: map[string]string{}, tasksOf: map[string]map[string]bool{}, problems: map[string]problems.Problem{}}
}

// run reads the cluster until ctx ends.
func (f *feed) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { f.listen(ctx) })
	wg.Go(func() { f.doctor.Run(ctx) })
	wg.Go(func() { f.doctor.RunOnObjects(ctx) })
	wg.Go(func() {
		f.output.run(ctx, f.c, func(service string) { f.note(&shoalv1.Event{Type: "service", Name: service}) })
	})
	for wait := time.Duration(0); sleep.For(ctx, wait); {
		if err := f.read(ctx); err != nil {
			if f.managers.Since == 0 {
				f.managers.Since = time.Now().UnixMilli()
			}
			f.managers.Error = prose.Short(client.Message(f.c.Explain(err)))
			f.nodes, f.listsDue, wait = nil, time.Time{}, listEvery
			f.doctor.Admit(f.self)
		} else {
			f.managers, wait = managers{}, gather
		}
		began := time.Now()
		f.report()
		wait += min(10*time.Since(began), 2*time.Second) // thousands of findings take time to join
	}
}

// eventRow is something that happened.
type eventRow struct {
	At         int64             `json:"at"`
	Order      int               `json:"order"`
	Type       string            `json:"type"`
	Action     string            `json:"action"`
	Name       string            `json:"name"`
	Attributes map[string]string `json:"attributes,omitempty"`
}

// listen puts the cluster's events on the board, and notes what they changed, until ctx ends.
func (f *feed) listen(ctx context.Context) {
	since, n := time.Now().Add(-time.Hour).UnixMilli(), 0
	for wait := time.Duration(0); sleep.For(ctx, wait); wait = time.Second {
		stream, err := f.c.Control.Events(ctx, &shoalv1.EventsRequest{SinceMs: since})
		if err != nil {
			continue // another leader is about to come
		}
		for ; stream.Receive(); n++ {
			e := stream.Msg()
			f.note(e)
			if e.Action == spec.TaskLost.String() && e.Attributes != nil && causeof.Event(e).Code == cause.NodeDown {
				e.Attributes["message"] = "its node went down"
			}
			for k, v := range e.Attributes {
				e.Attributes[k] = prose.Short(v)
			}
			f.put(key{kindEvent, fmt.Sprint(n % maxEvents)}, eventRow{e.AtMs, n, e.Type, e.Action, e.Name, e.Attributes})
			since = e.AtMs + 1
		}
		_ = stream.Close()
	}
}

// note marks the object that an event is about as changed.
func (f *feed) note(e *shoalv1.Event) {
	f.changedMu.Lock()
	defer f.changedMu.Unlock()
	switch {
	case e.Type == "task" && e.Attributes["service"] != "":
		f.changed[key{kindService, e.Attributes["service"]}] = true
	case e.Type == "task":
		f.changed[key{kindTask, e.Id}] = true
	case e.Type == "service":
		f.changed[key{kindService, e.Name}] = true
	case e.Type == "node":
		f.changed[key{kind: kindNode}] = true
	case e.Type == "network":
		f.changed[key{kind: kindNetwork}] = true
	}
}

// takeChanged returns up to maxRead changed objects, by kind.
func (f *feed) takeChanged() map[string][]string {
	f.changedMu.Lock()
	defer f.changedMu.Unlock()
	out, n := map[string][]string{}, 0
	for k := range f.changed {
		if n++; n > maxRead {
			break
		}
		out[k.kind] = append(out[k.kind], k.id)
		delete(f.changed, k)
	}
	return out
}

// read reads what has changed or is due.
func (f *feed) read(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, listWait)
	defer cancel()
	changed, all := f.takeChanged(), time.Now().After(f.listsDue)
	if all || changed[kindNode] != nil || time.Now().After(f.nodesDue) {
		if err := f.readNodes(ctx); err != nil {
			return err
		}
	}
	if all || changed[kindNetwork] != nil {
		if err := f.readNetworks(ctx); err != nil {
			return err
		}
	}
	if all {
		return f.readServices(ctx)
	}
	return f.readChanged(ctx, changed[kindService], changed[kindTask])
}

func (f *feed) readNodes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	if f.self == nil {
		info, err := f.c.Local.Info(ctx, &shoalv1.InfoRequest{})
		if err != nil {
			return err
		}
		self := info.GetNode()
		f.self = map[string]string{self.GetId(): self.GetName()}
		f.doctor.Admit(f.self)
		f.put(key{kindMeta, "cluster"}, map[string]string{"node": self.GetName()})
	}
	nodes, names, err := f.c.Nodes(ctx)
	if connect.CodeOf(err) == connect.CodeDeadlineExceeded {
		return fmt.Errorf("no leader responded within %s", leaderWait)
	}
	if err != nil {
		return err
	}
	ready := map[string]string{}
	for _, n := range nodes {
		f.put(key{kindNode, n.Id}, toNode(n))
		if n.Status == spec.NodeReady {
			ready[n.Id] = n.Name
		}
	}
	f.sweep(kindNode, names)
	f.doctor.Admit(ready)
	f.nodes, f.nodeNames, f.nodesDue = nodes, names, dueAfter(len(nodes))
	return nil
}

func dueAfter(objects int) time.Time {
	return time.Now().Add(listEvery + time.Duration(objects)*perObject)
}

func (f *feed) readNetworks(ctx context.Context) error {
	networks, names, err := f.c.Networks(ctx)
	if err != nil {
		return err
	}
	f.networks = networks
	f.putNetworks()
	f.sweep(kindNetwork, names)
	return nil
}

// putNetworks puts the networks on the board, with the faults between their nodes.
func (f *feed) putNetworks() {
	found, _ := f.doctor.Findings()
	broken := problems.BrokenPaths(f.nodes, found)
	for _, n := range f.networks {
		row := toNetwork(n)
		row.Fault = f.spans.Fault(n, broken)
		f.put(key{kindNetwork, n.Id}, row)
	}
}

// readServices reads all services and tasks.
func (f *feed) readServices(ctx context.Context) error {
	services, err := f.c.Services(ctx)
	if err != nil {
		return err
	}
	tasks, err := f.c.Tasks(ctx, &shoalv1.ListTasksRequest{All: true})
	if err != nil {
		return err
	}
	if f.volumes, err = problems.ReadVolumes(ctx, f.c); err != nil {
		return err
	}
	f.replace(slices.Collect(maps.Keys(f.services)), slices.Collect(maps.Keys(f.tasksOf[""])), services, tasks)
	f.spans = problems.NewSpans(services, tasks, f.nodeNames)
	f.putNetworks()
	f.listsDue = dueAfter(len(services) + len(tasks))
	return nil
}

// readChanged reads some services and tasks with the watch of the commands that wait for a change.
func (f *feed) readChanged(ctx context.Context, services, tasks []string) error {
	if len(services)+len(tasks) == 0 {
		return nil
	}
	w := f.c.Watch(&shoalv1.WatchRequest{Services: services, Tasks: tasks})
	defer w.Close()
	now, err := w.Next(ctx)
	if err != nil {
		f.listsDue = time.Time{} // the lists tell whether the managers are the reason
		return nil
	}
	f.replace(services, tasks, now.Services, now.Tasks)
	return nil
}

// replace puts services and tasks in the place of the services with oldNames, and of oldTasks,
// which are IDs of tasks without a service.
func (f *feed) replace(oldNames, oldTasks []string, services []*shoalv1.Service, tasks []*shoalv1.Task) {
	of := map[string][]*shoalv1.Task{}
	for _, t := range tasks {
		of[t.Service] = append(of[t.Service], t)
	}
	gone := map[string]bool{}
	for _, name := range oldNames {
		if id, ok := f.services[name]; ok {
			gone[id] = true
			delete(f.services, name)
		}
	}
	for _, s := range services {
		delete(gone, s.Id)
		delete(f.problems, s.Id)
		f.services[s.GetSpec().GetName()] = s.Id
		row := toService(s)
		if p := problems.OfService(s, of[s.Id], f.nodeNames, time.Now()); p != nil {
			if !f.mayRead(s) {
				p.Ended, p.HintAtLogs = nil, ""
			}
			p.Output = f.output.of(s, p.Ended)
			f.problems[s.Id], row.Problem = *p, p
		} else {
			f.output.forget(s.Id)
			if problems := f.volumes[s.GetSpec().GetName()]; len(problems) > 0 {
				row.Problem = &problems[0]
			}
		}
		f.put(key{kindService, s.Id}, row)
		f.replaceTasks(s.Id, slices.Collect(maps.Keys(f.tasksOf[s.Id])), toTasks(of[s.Id], f.nodeNames, int(s.Running) < row.Want))
	}
	for id := range gone {
		f.put(key{kindService, id}, nil)
		f.replaceTasks(id, slices.Collect(maps.Keys(f.tasksOf[id])), nil)
		delete(f.tasksOf, id)
		delete(f.problems, id)
		f.output.forget(id)
	}
	own := map[string]taskRow{}
	for _, t := range of[""] {
		maps.Copy(own, toTasks([]*shoalv1.Task{t}, f.nodeNames, true))
	}
	f.replaceTasks("", oldTasks, own)
}

func (f *feed) replaceTasks(service string, old []string, rows map[string]taskRow) {
	if f.tasksOf[service] == nil {
		f.tasksOf[service] = map[string]bool{}
	}
	for id, row := range rows {
		f.tasksOf[service][id] = true
		f.put(key{kindTask, id}, row)
	}
	for _, id := range old {
		if _, stays := rows[id]; !stays {
			delete(f.tasksOf[service], id)
			f.put(key{kindTask, id}, nil)
		}
	}
}

// report puts what is wrong on the board. The row managers comes last: with it, a browser has all.
func (f *feed) report() {
	found, examined := f.doctor.Findings()
	all := slices.AppendSeq(problems.OfNodes(f.nodes, found), maps.Values(f.problems))
	all = slices.Concat(all, f.volumes.All(f.services), problems.OfTasks(f.nodes))
	all = problems.WithSilentManagers(all, f.managers.Error)
	f.put(key{kindMeta, "problems"}, problems.NewVerdict(all))
	f.put(key{kindMeta, "examined"}, examined)
	f.put(key{kindMeta, "managers"}, f.managers)
}
