package cache

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/checksum"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/spec"
)

// cachedAssignment is assignment.json: an assignment, and whose it is. A checksum
// follows, so that what somebody else wrote, or a disk damaged, is never believed:
// less than what the managers said is as wrong as other than that.
type cachedAssignment struct {
	Cluster string `json:"cluster,omitempty"`
	Node    string `json:"node,omitempty"`
	// Identity is the node's own, for the case that node.json and its copy are lost.
	Identity *identity.Identity `json:"identity,omitempty"`
	assignment.Assignment
	changes
	// Sum is the last member of the object: the SHA-256, in hex, of the file as it
	// would be without it. Versions of before neither write nor read it.
	Sum *string `json:"sum,omitempty"`
}

// assignmentEncoder writes assignment.json. It keeps the encoded nodes, which are most of the file in
// a large cluster and rarely change.
type assignmentEncoder struct {
	of    *assignment.Assignment
	nodes map[string]encodedNode // by ID
}

type encodedNode struct {
	version uint64
	brief   bool
	text    []byte
}

func (e *assignmentEncoder) encode(a *assignment.Assignment, id *identity.Identity) ([]byte, error) {
	return e.encodeWith(a, id, a.AllServices().All(), changes{})
}

// encodeWith encodes an assignment with only some of its services.
func (e *assignmentEncoder) encodeWith(
	a *assignment.Assignment, id *identity.Identity, services []*spec.Service, c changes,
) ([]byte, error) {
	// The outer fields hide the assignment's own, and come last.
	b, err := json.Marshal(struct {
		cachedAssignment
		Services []*spec.Service `json:"services"`
		Nodes    [0]spec.Node    `json:"nodes"`
	}{
		cachedAssignment: cachedAssignment{Cluster: id.Cluster.ID, Node: id.NodeID, Identity: id, Assignment: *a, changes: c},
		Services:         services,
	})
	if err != nil {
		return nil, err
	}
	if !a.Follows(e.of.Plane()) || len(e.nodes) > len(a.Nodes) {
		e.nodes = map[string]encodedNode{}
	}
	e.of = a
	parts := append(make([][]byte, 0, len(a.Nodes)+2), b[:len(b)-len("]}")])
	partners := a.Partners(id.NodeID)
	for i := range a.Nodes {
		n := &a.Nodes[i]
		brief := n.Role == spec.RoleWorker
		if len(partners) > 0 && partners[0] == n {
			brief, partners = false, partners[1:]
		}
		known, ok := e.nodes[n.ID]
		if !ok || known.version != n.Version || known.brief != brief {
			if brief {
				n = briefly(n)
			}
			text, err := json.Marshal(n)
			if err != nil {
				return nil, err
			}
			known = encodedNode{n.Version, brief, append([]byte(","), text...)}
			e.nodes[n.ID] = known
		}
		if i == 0 {
			known.text = known.text[1:]
		}
		parts = append(parts, known.text)
	}
	return checksum.Compact.Add(slices.Concat(append(parts, []byte("]}"))...)), nil
}

// briefly returns what an agent needs of a worker that is no partner, until a manager responds.
func briefly(n *spec.Node) *spec.Node {
	return &spec.Node{ID: n.ID, Name: n.Name, Number: n.Number, Role: n.Role, Availability: n.Availability, Status: n.Status, Version: n.Version, Level: n.Level,
		Addr: n.Addr, ListenAddr: n.ListenAddr, ControlPort: n.ControlPort, GossipPort: n.GossipPort, Labels: n.Labels, EngineLabels: n.EngineLabels}
}

// decodeAssignment reads what an assignmentEncoder wrote for this node, or a version
// of before, which said neither whose it is nor a checksum: it must name this node
// at least.
func decodeAssignment(b []byte, cluster, node string) (*cachedAssignment, error) {
	c, err := parseCache(b)
	switch {
	case err != nil:
		return nil, err
	case c.Sum != nil && (c.Cluster != cluster || c.Node != node):
		return nil, fmt.Errorf("it belongs to node %s in cluster %s", c.Node, c.Cluster)
	case !c.Known():
		return nil, errors.New("it contains no assignment")
	case !slices.ContainsFunc(c.Nodes, func(n spec.Node) bool { return n.ID == node }):
		return nil, errors.New("it belongs to another node")
	}
	return c, nil
}

// parseCache reads assignment.json, and refuses what its checksum is not of. One of
// before has none, nor an Identity.
func parseCache(b []byte) (*cachedAssignment, error) {
	c := &cachedAssignment{}
	if err := json.Unmarshal(b, c); err != nil {
		if len(b) == 0 {
			err = errors.New("it is empty")
		}
		return nil, fmt.Errorf("damaged: %w", err)
	}
	if c.Sum != nil {
		if err := checksum.Compact.Check(b, *c.Sum); err != nil {
			return nil, err
		}
	} else {
		c.Identity = nil
	}
	return c, nil
}
