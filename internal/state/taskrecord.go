package state

import (
	"reflect"
	"slices"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// taskRecord has the fields of a spec.Task, but points to its Spec. That is most of a task's size, and the replicas of
// a service share one. So never write to it: use changeSpec.
type taskRecord struct {
	ID, Name      string
	Service, Node string
	Slot          int
	Spec          *spec.TaskSpec
	Attachments   []spec.Attachment
	Ports         []spec.Port
	Desired       string
	Status        spec.TaskStatus
	Version       uint64
	Created       int64
	NotBefore     int64
	Attempt       int
	ListenWithin  time.Duration
	Run           int
	Stopping      *spec.Stopping
	Unready       string
	Docker        string
	ByWorker      bool
	AsksFirst     bool
	KeepsVolumes  bool
	Inherited     []spec.Storage
}

func recordOf(t spec.Task) taskRecord {
	return taskRecord{ID: t.ID, Name: t.Name, Service: t.Service, Node: t.Node, Slot: t.Slot, Spec: new(t.Spec),
		Attachments: t.Attachments, Ports: t.Ports, Desired: t.Desired, Status: t.Status, Version: t.Version,
		Created: t.Created, NotBefore: t.NotBefore, Attempt: t.Attempt, ListenWithin: t.ListenWithin, Run: t.Run,
		Stopping: t.Stopping, Unready: t.Unready, Docker: t.Docker, ByWorker: t.ByWorker, AsksFirst: t.AsksFirst,
		KeepsVolumes: t.KeepsVolumes, Inherited: t.Inherited}
}

// whole is the inverse of recordOf.
func (t *taskRecord) whole() spec.Task {
	return spec.Task{ID: t.ID, Name: t.Name, Service: t.Service, Node: t.Node, Slot: t.Slot, Spec: *t.Spec,
		Attachments: t.Attachments, Ports: t.Ports, Desired: t.Desired, Status: t.Status, Version: t.Version,
		Created: t.Created, NotBefore: t.NotBefore, Attempt: t.Attempt, ListenWithin: t.ListenWithin, Run: t.Run,
		Stopping: t.Stopping, Unready: t.Unready, Docker: t.Docker, ByWorker: t.ByWorker, AsksFirst: t.AsksFirst,
		KeepsVolumes: t.KeepsVolumes, Inherited: t.Inherited}
}

// changeSpec gives the task a copy of its Spec that change has edited. The copy has the same slices and maps.
func (t *taskRecord) changeSpec(change func(*spec.TaskSpec)) {
	t.Spec = new(*t.Spec)
	change(t.Spec)
}

// shareLooks is how many neighbours in a service's list of tasks shareSpec looks at, on each side.
const shareLooks = 16

// shareSpec has the task at i use the Spec of a neighbour, if that is equal.
func shareSpec(tasks []*task, i int) {
	t := tasks[i]
	near := tasks[max(0, i-shareLooks):min(len(tasks), i+1+shareLooks)]
	same := func(o *task) bool { return o != t && o.rev == t.rev && reflect.DeepEqual(o.Spec, t.Spec) }
	if k := slices.IndexFunc(near, same); k >= 0 {
		t.Spec = near[k].Spec
	}
}

// Live is spec.Task.Live.
func (t *taskRecord) Live() bool { return t.Desired == spec.DesiredRunning && !t.Status.State.Ended() }

// IsBackend is spec.Task.IsBackend.
func (t *taskRecord) IsBackend() bool { return spec.Task{Attachments: t.Attachments}.IsBackend() }

// Backs is spec.Task.Backs.
func (t *taskRecord) Backs(service string) bool {
	return spec.Task{Attachments: t.Attachments}.Backs(service)
}

// ServiceName is spec.Task.ServiceName.
func (t *taskRecord) ServiceName() string {
	return spec.Task{Name: t.Name, Service: t.Service}.ServiceName()
}
