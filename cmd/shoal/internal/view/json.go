package view

import (
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/convert"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/spec"
)

// The JSON forms are the project's own nouns, with instants as RFC 3339 has them,
// names of networks beside their IDs, and what only the leader knows. A field here
// hides that of the noun with the same name.

// Instant converts the API's milliseconds since 1970 to a time. 0 becomes the zero time.
func Instant(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

// ServiceJSON is the JSON form of a service.
type ServiceJSON struct {
	spec.Service
	Spec        serviceSpecJSON `json:"spec"`
	VIPs        []vipsJSON      `json:"vips,omitempty"`
	SlotAddrs   []slotAddrsJSON `json:"slot_addrs,omitempty"`
	IngressName string          `json:"ingress_name,omitempty"`
	Created     time.Time       `json:"created"`
	Running     int             `json:"running"`
	Desired     int             `json:"desired"`

	Previous *spec.ServiceSpec `json:"previous_spec,omitempty"`
	Update   *updateStatusJSON `json:"update_status,omitempty"`
	Canary   *canaryJSON       `json:"canary,omitempty"`
	Runs     *runsJSON         `json:"runs,omitempty"`
}

type updateStatusJSON struct {
	spec.UpdateStatus
	StartedAt   time.Time `json:"started_at"`
	CompletedAt time.Time `json:"completed_at,omitzero"`
}

type serviceSpecJSON struct {
	spec.ServiceSpec
	Networks []networkAttachmentJSON `json:"networks"`
}

type networkAttachmentJSON struct {
	spec.NetworkAttachment
	NetworkName string `json:"network_name"`
}

type vipsJSON struct {
	spec.VIPs
	NetworkName string `json:"network_name"`
}

// ToServiceJSON returns the JSON form of a service, without its login for the registry.
func ToServiceJSON(s *shoalv1.Service, nets client.Names) (ServiceJSON, error) {
	v, err := api.ToService(s)
	v.Spec.Task.RegistryAuth = "" // it is to be seen nowhere
	out := ServiceJSON{Service: v, Spec: serviceSpecJSON{v.Spec, nil}, Created: Instant(v.Created), Running: int(s.Running), Desired: int(s.Desired), Previous: v.Previous}
	if out.Previous != nil {
		out.Previous.Task.RegistryAuth = ""
	}
	out.Spec.Update = policyInForce(v.Spec.Update, v.Shown(false))
	out.Spec.Rollback = policyInForce(v.Spec.Rollback, v.Shown(true))
	out.Canary, out.Runs = toCanaryJSON(v.Canary, s.Canary), toRunsJSON(v.Runs, s.GetNextRunMs())
	if u := v.Update; u != nil {
		out.Update = &updateStatusJSON{*u, Instant(u.StartedAt), Instant(u.CompletedAt)}
	}
	for _, a := range v.Spec.Networks {
		out.Spec.Networks = append(out.Spec.Networks, networkAttachmentJSON{a, nets.Of(a.Network)})
	}
	for _, a := range v.VIPs {
		out.VIPs = append(out.VIPs, vipsJSON{a, nets.Of(a.Network)})
	}
	for _, k := range v.SlotAddrs {
		out.SlotAddrs = append(out.SlotAddrs, slotAddrsJSON{k, nets.Of(k.Network)})
	}
	if v.Ingress != "" {
		out.IngressName = nets.Of(v.Ingress)
	}
	return out, err
}

// policyInForce returns a policy as it is stored, or, if the service has another order than
// that says, as it is in force.
func policyInForce(stored *spec.UpdateConfig, force spec.UpdateConfig) *spec.UpdateConfig {
	if force.Order == "" || force.Order == stored.Policy().Order {
		return stored
	}
	return &force
}

// TaskJSON is the JSON form of a task.
type TaskJSON struct {
	spec.Task
	Attachments []attachmentJSON `json:"attachments"`
	Status      taskStatusJSON   `json:"status"`
	Created     time.Time        `json:"created"`
	NotBefore   time.Time        `json:"not_before,omitzero"`
	NodeName    string           `json:"node_name"`
	Faults      []NodeFault      `json:"faults,omitempty"`
	VolumeNote  string           `json:"volume_note,omitempty"`
	Held        string           `json:"held,omitempty"`
	EndedFor    string           `json:"ended_for,omitempty"`
	Finding     *findingJSON     `json:"finding,omitempty"`
	Canary      bool             `json:"canary,omitempty"`
}

type attachmentJSON struct {
	spec.Attachment
	NetworkName string `json:"network_name"`
}

type taskStatusJSON struct {
	spec.TaskStatus
	At time.Time `json:"at"`
}

// ToTaskJSON returns the JSON form of a task, without its login for the registry.
func ToTaskJSON(t *shoalv1.Task, nodes, nets client.Names) (TaskJSON, error) {
	v, err := api.ToTask(t)
	v.Spec.RegistryAuth = "" // it is to be seen nowhere
	out := TaskJSON{Task: v, Status: taskStatusJSON{v.Status, Instant(v.Status.At)}, Created: Instant(v.Created), NotBefore: Instant(v.NotBefore),
		NodeName: nodes[v.Node], Faults: NodeFaults(t.Faults), VolumeNote: t.VolumeNote, Held: t.GetHeld(), EndedFor: t.GetEndedFor(), Finding: toFindingJSON(findings.Of(t)),
		Canary: t.Canary}
	for _, a := range v.Attachments {
		out.Attachments = append(out.Attachments, attachmentJSON{a, nets.Of(a.Network)})
	}
	return out, err
}

// NodeJSON is the JSON form of a node.
type NodeJSON struct {
	spec.Node
	Created time.Time `json:"created"`
	Leader  bool      `json:"leader"`
	// Unreached are names of live nodes that VXLAN does not reach from here, or from
	// which it does not reach this one.
	Unreached []string `json:"unreached,omitempty"`
	// Ways lead through the mesh to the nodes that this one exchanges packets with.
	Ways []wayJSON `json:"ways,omitempty"`
	// Its tasks have reserved so much.
	ReservedNanoCPUs int64 `json:"reserved_nano_cpus,omitempty"`
	ReservedMemory   int64 `json:"reserved_memory,omitempty"`
}

type wayJSON struct {
	Node string  `json:"node"`
	Kind string  `json:"kind"`
	Via  string  `json:"via,omitempty"`
	Addr string  `json:"addr,omitempty"`
	RTT  float64 `json:"rtt_ms"`
	MTU  int32   `json:"mtu,omitempty"`
	Why  string  `json:"why,omitempty"`
}

// ToNodeJSON returns the JSON form of a node.
func ToNodeJSON(n *shoalv1.NodeInfo) (NodeJSON, error) {
	v, err := api.ToNode(n)
	var ways []wayJSON
	for _, w := range n.GetWays() {
		ways = append(ways, wayJSON{w.GetNode(), w.GetKind(), w.GetVia(), w.GetAddr(), float64(w.GetRttUs()) / 1000, w.GetMtu(), w.GetWhy()})
	}
	return NodeJSON{v, Instant(v.Created), n.Leader, n.Unreached, ways, n.GetReservedNanoCpus(), n.GetReservedMemory()}, err
}

// NetworkJSON is the JSON form of a network.
type NetworkJSON struct {
	spec.Network
	Created time.Time `json:"created"`
}

// ToNetworkJSON returns the JSON form of a network.
func ToNetworkJSON(n *shoalv1.Network) (NetworkJSON, error) {
	v, err := api.ToNetwork(n)
	return NetworkJSON{v, Instant(v.Created)}, err
}

// findingJSON is why a task's program misses connections.
type findingJSON struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

func toFindingJSON(f *findings.Finding) *findingJSON {
	if f == nil {
		return nil
	}
	return &findingJSON{f.Kind, f.Message, f.Hint}
}

// NodeFault describes what a node can't do now for a service or task.
type NodeFault struct {
	Node    string `json:"node"`
	Message string `json:"message"`
}

// NodeFaults returns the JSON form of faults.
func NodeFaults(in []*shoalv1.NodeFault) []NodeFault {
	return convert.Each(in, func(f *shoalv1.NodeFault) NodeFault { return NodeFault{f.Node, f.Message} })
}
