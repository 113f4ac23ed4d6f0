package agent

import (
	"context"
	"net/netip"

	"github.com/shoalnet/shoal/agent/internal/runner"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/spec"
)

// sources implements dataplane.Sources.
type sources struct{ *member }

// Here implements dataplane.Sources.
func (m sources) Here() dataplane.Here {
	sandboxes, adopted := m.tasks.Sandboxes()
	if adopted {
		m.taskNode.PublishAdopted() // the last task may have been adopted a moment ago
	}
	id, keys := m.self.Get(), m.assigned.Get().Encryption()
	port := m.encryption.Port(keys)
	return dataplane.Here{
		Underlay:   spec.Underlay{Addr: id.DataPath(), VXLANPort: id.Cluster.DataPathPort, EncryptionPort: port, NoOffload: m.paths.NoOffload()},
		Encryption: keys, EncryptAll: keys.ProbeNetwork(id.Cluster.Encrypt).Encrypted,
		Agent:     dataplane.AgentPorts(id.ListenAddr, id.ControlPort, id.GossipPort),
		Sandboxes: sandboxes, Adopted: adopted,
	}
}

// Assigned implements dataplane.Sources.
func (m sources) Assigned() *dataplane.Assignment {
	return m.assigned.Get().Plane()
}

// Claims implements dataplane.Sources.
func (m sources) Claims() (refused func(spec.Endpoint) bool) {
	return m.claims.Begin()
}

// Check implements dataplane.Sources.
func (m sources) Check(v *spec.View) {
	m.keys.Apply(v)
	m.claims.End(v)
	m.addresses.Follow(v)
	m.paths.Follow(v)
	m.plain.Follow(v)
}

// Names implements dataplane.Sources.
func (m sources) Names(v *spec.View, nodes []spec.Node) {
	m.dns.Set(v, nodes)
}

// Gone resets the connections of this node's tasks to removed virtual IPs, after the kernel has
// removed them. Packets on these connections would otherwise get no answer. It does the same for
// stable addresses that another task has got, except in that task.
func (m sources) Gone(ctx context.Context, gone map[string][]netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, runner.DrainTimeout)
	defer cancel()
	_ = m.data.Applied(ctx)
	m.tasks.ResetConnections(m.ctx, gone)
}

// StandIn implements dataplane.StandIns.
func (m sources) StandIn(e spec.Endpoint) []spec.Endpoint { return m.claims.StandIn(e) }

// Unsettled implements dataplane.Verdicts.
func (m sources) Unsettled() []spec.Endpoint { return m.claims.Unsettled() }

// Dropped implements dataplane.Verdicts.
func (m sources) Dropped(e spec.Endpoint) { m.claims.Dropped(e) }

var _ dataplane.Verdicts = sources{}
