package ui

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/distribution/reference"
	shellquote "github.com/kballard/go-shellquote"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/feature/mesh/waytext"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
	"github.com/shoalnet/shoal/spec"
)

// nodeRow, serviceRow, taskRow and networkRow are what the page knows of all objects. A cluster can
// have tens of thousands, so they have no more than lists show.
type nodeRow struct {
	Name         string   `json:"name"`
	Role         string   `json:"role"`
	Leader       bool     `json:"leader,omitempty"`
	Status       string   `json:"status"`
	Availability string   `json:"availability"`
	Message      string   `json:"message,omitempty"`
	Addr         string   `json:"addr,omitempty"`
	CPUs         float64  `json:"cpus,omitempty"`
	Memory       int64    `json:"memory,omitempty"`
	Build        string   `json:"build,omitempty"`
	Labels       []string `json:"labels,omitempty"`
	Relay        string   `json:"relay,omitempty"` // where other nodes of the mesh reach it
	Ways         []wayRow `json:"ways,omitempty"`
}

type wayRow struct {
	Node string `json:"node"`
	Text string `json:"text"`
	Lost bool   `json:"lost,omitempty"`
	Why  string `json:"why,omitempty"`
}

type runRow struct {
	At      int64  `json:"at"`
	Result  string `json:"result"`
	Message string `json:"message,omitempty"`
}

type serviceRow struct {
	Name           string            `json:"name"`
	Mode           string            `json:"mode"`
	Want           int               `json:"want"`
	Running        int               `json:"running"`
	Stale          int               `json:"stale,omitempty"`   // to be replaced by an update
	Done           int               `json:"done,omitempty"`    // of a job
	NextRun        string            `json:"nextRun,omitempty"` // of a job that waits for a time of its schedule
	Schedule       string            `json:"schedule,omitempty"`
	SchedulePaused bool              `json:"schedulePaused,omitempty"`
	Runs           []runRow          `json:"runs,omitempty"` // the newest first
	Stopped        bool              `json:"stopped,omitempty"`
	Image          string            `json:"image,omitempty"`    // or the program, or the backends
	Ports          []string          `json:"ports,omitempty"`    // published
	Networks       []string          `json:"networks,omitempty"` // IDs
	Update         *updateRow        `json:"update,omitempty"`
	Canary         *canaryRow        `json:"canary,omitempty"`
	Routes         []string          `json:"routes,omitempty"` // URLs
	Problem        *problems.Problem `json:"problem,omitempty"`
	Guarded        bool              `json:"guarded,omitempty"` // it has rules about who may connect
	Version        uint64            `json:"version"`
	Stack          string            `json:"stack,omitempty"`
}

// updateRow is a service's last update or rollback.
type updateRow struct {
	State   string `json:"state"`
	Message string `json:"message,omitempty"`
	At      int64  `json:"at"` // its end, or else its start
}

type taskRow struct {
	Name    string   `json:"name"`
	Service string   `json:"service,omitempty"` // ID
	Slot    int32    `json:"slot,omitempty"`
	Node    string   `json:"node,omitempty"` // ID
	State   string   `json:"state"`
	Want    string   `json:"want,omitempty"` // if it isn't to run
	Message string   `json:"message,omitempty"`
	At      int64    `json:"at,omitempty"`
	Health  string   `json:"health,omitempty"`
	Paused  bool     `json:"paused,omitempty"`
	Canary  bool     `json:"canary,omitempty"`
	Deaf    bool     `json:"deaf,omitempty"`    // it has stopped listening
	Failed  *failure `json:"failed,omitempty"`  // what ran in its place before
	Restart *restart `json:"restart,omitempty"` // that it waits for
}

// restart is the next start in a slot whose last task has ended.
type restart struct {
	Number int32 `json:"number"`
	At     int64 `json:"at"`
}

// failure is the last task of a slot that failed.
type failure struct {
	Count   int    `json:"count"` // of those that the managers remember
	At      int64  `json:"at"`
	Node    string `json:"node,omitempty"` // ID
	State   string `json:"state"`
	Message string `json:"message,omitempty"`
}

type networkRow struct {
	Name      string   `json:"name"`
	Driver    string   `json:"driver"`
	Subnets   []string `json:"subnets,omitempty"`
	Internal  bool     `json:"internal,omitempty"`
	Encrypted bool     `json:"encrypted,omitempty"`
	Multicast bool     `json:"multicast,omitempty"`
	Parent    string   `json:"parent,omitempty"` // of a network on the LAN
	Deny      bool     `json:"deny,omitempty"`
	Isolated  bool     `json:"isolated,omitempty"` // its tasks don't reach each other
	Fault     string   `json:"fault,omitempty"`    // what is wrong between its nodes
}

func toNode(n *shoalv1.NodeInfo) nodeRow {
	r := nodeRow{Name: n.Name, Role: n.Role, Leader: n.Leader, Status: n.Status, Availability: n.Availability, Message: prose.Short(n.Message), Addr: n.Addr,
		CPUs: float64(n.NanoCpus) / 1e9, Memory: n.Memory, Build: n.Build, Labels: pairs(n.GetLabels())}
	if n.GetMesh().GetRelay() {
		r.Relay = api.OuterAddr(n)
	}
	for _, w := range n.GetWays() {
		r.Ways = append(r.Ways, wayRow{w.GetNode(), waytext.Short(w), w.GetKind() == waytext.None, w.GetWhy()})
	}
	return r
}

func toService(s *shoalv1.Service) serviceRow {
	sp := s.GetSpec()
	r := serviceRow{Name: sp.GetName(), Mode: cmp.Or(sp.GetMode(), spec.ModeReplicated), Want: client.Desired(s), Running: int(s.Running), Stale: int(s.Stale),
		Image: program(sp.GetTask()), Guarded: len(sp.GetAllowFrom())+len(sp.GetAllowTo()) > 0, Version: s.Version}
	if backends := sp.GetBackends(); len(backends) > 0 {
		r.Image = prose.Short("outside: " + strings.Join(backends, ", "))
	}
	r.Stack = spec.StackOf(sp.GetLabels())
	r.Canary = toCanary(s)
	if u := s.UpdateStatus; u != nil {
		r.Update = &updateRow{u.State, prose.Short(u.Message), cmp.Or(u.CompletedAtMs, u.StartedAtMs)}
	}
	if (spec.ServiceSpec{Mode: sp.GetMode()}).Job() {
		r.Want, r.Done = int(s.ToComplete), int(s.Completed)
	}
	r.Schedule, r.Stopped = prose.Short(sp.GetSchedule()), s.GetStopped()
	scaledToZero := sp.GetMode() == spec.ModeReplicatedJob && sp.GetReplicas() == 0
	r.SchedulePaused = r.Schedule != "" && (sp.GetSchedulePaused() || scaledToZero)
	for _, run := range s.GetRuns().GetLast() {
		r.Runs = append(r.Runs, runRow{run.GetStartedMs(), run.GetResult(), prose.Short(run.GetMessage())})
	}
	if s.GetNextRunMs() != 0 && s.GetCompleted() == s.GetToComplete() {
		r.NextRun = client.RunTime(s, s.GetNextRunMs())
	}
	for _, route := range sp.GetRoutes() {
		r.Routes = append(r.Routes, api.ToRoute(route).URL())
	}
	for _, p := range s.Ports {
		r.Ports = append(r.Ports, portText(p))
	}
	for _, n := range sp.GetNetworks() {
		r.Networks = append(r.Networks, n.Network)
	}
	return r
}

// program is the image of a task, or else the program that it runs.
func program(t *shoalv1.TaskSpec) string {
	if i := t.GetContainer().GetImage(); i != "" {
		name, _, _ := strings.Cut(i, "@")
		return familiar(name)
	}
	return prose.Short(shellquote.Join(t.GetCommand()...))
}

// familiar returns an image's name as people type it. A loaded image would otherwise seem to come from Docker Hub.
func familiar(image string) string {
	if ref, err := reference.ParseNormalizedNamed(image); err == nil {
		return reference.FamiliarString(ref)
	}
	return image
}

// portText describes a published port, with its address if the port is open at only one.
func portText(p *shoalv1.Port) string {
	out := fmt.Sprintf("%d → %d", p.Published, p.Target)
	if at := cmp.Or(p.GetFloating(), p.GetAddr()); at != "" {
		out = net.JoinHostPort(at, out)
	}
	if p.Protocol != spec.TCP {
		out += "/" + p.Protocol
	}
	return out
}

func toNetwork(n *shoalv1.Network) networkRow {
	return networkRow{Name: n.Name, Driver: n.Driver, Subnets: n.Subnets, Internal: n.Internal, Encrypted: n.Encrypted, Deny: n.Policy == "deny",
		Parent:    parentOf(n),
		Multicast: spec.Network{Options: n.GetOptions()}.MulticastRate() > 0,
		Isolated:  !spec.Network{Options: n.Options}.ICC()}
}

// parentOf says on which devices a network is, if it is on the LAN.
func parentOf(n *shoalv1.Network) string {
	switch {
	case !spec.OnLAN(n.GetDriver()):
		return ""
	case n.GetConfigFrom() != "":
		return "the devices of " + n.GetConfigFrom()
	case n.GetOptions()[spec.OptParent] == "":
		return "the device in its subnet"
	}
	return n.GetOptions()[spec.OptParent]
}

// failedStates are the ends of a task that nobody asked for.
var failedStates = []string{spec.TaskFailed.String(), spec.TaskRejected.String(), spec.TaskLost.String()}

// toTasks returns the tasks of one service that live, with what failed in their places before
// them. If the service is lacking replicas, it adds the last task of each place where none lives.
func toTasks(tasks []*shoalv1.Task, nodes client.Names, lacking bool) map[string]taskRow {
	out := map[string]taskRow{}
	live, last, failures := map[problems.Place]bool{}, map[problems.Place]*shoalv1.Task{}, map[problems.Place]*failure{}
	tasks = slices.Clone(tasks)
	slices.SortFunc(tasks, func(a, b *shoalv1.Task) int { return cmp.Compare(a.CreatedMs, b.CreatedMs) })
	for _, t := range tasks {
		p, st := problems.PlaceOf(t), t.GetStatus()
		if !client.Ended(t) {
			live[p] = true
			continue
		}
		last[p] = t
		if slices.Contains(failedStates, st.GetState()) {
			n := 1
			if f := failures[p]; f != nil {
				n += f.Count
			}
			failures[p] = &failure{Count: n, At: st.GetAtMs(), Node: t.Node, State: st.GetState(), Message: prose.Short(client.Reason(t))}
		}
	}
	row := func(t *shoalv1.Task) taskRow {
		st := t.GetStatus()
		r := taskRow{Name: problems.ReplicaName(t, nodes), Service: t.Service, Slot: t.Slot, Node: t.Node, State: st.GetState(), Message: prose.Short(client.Note(t)), At: cmp.Or(st.GetAtMs(), t.CreatedMs),
			Deaf: problems.Deaf(t) || problems.Refuses(t), Health: st.GetHealth(), Paused: st.GetPaused(), Failed: failures[problems.PlaceOf(t)]}
		r.Canary = t.GetCanary()
		if t.GetNode() == "" && causeof.Task(t).Arg(cause.Restart) != "" { // the page counts down, and has the reason in Failed
			r.Restart, r.Message = &restart{t.GetAttempt(), t.GetNotBeforeMs()}, ""
		}
		if t.Desired != spec.DesiredRunning {
			r.Want = t.Desired
		}
		return r
	}
	for _, t := range tasks {
		if !client.Ended(t) {
			out[t.Id] = row(t)
		}
	}
	for _, p := range slices.Collect(maps.Keys(last)) {
		// What scale took away, or an update replaced, is of no interest.
		if t := last[p]; lacking && !live[p] && t.Desired == spec.DesiredRunning {
			out[t.Id] = row(t)
		}
	}
	return out
}
