package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/shoalnet/shoal/agent/internal/assignment"
	"github.com/shoalnet/shoal/agent/internal/checksum"
	"github.com/shoalnet/shoal/internal/durable"
	"github.com/shoalnet/shoal/internal/sleep"
	"github.com/shoalnet/shoal/spec"
)

// cachedAssignment is assignment.json: an assignment, and whose it is. A checksum
// follows, so that what somebody else wrote, or a disk damaged, is never believed:
// less than what the managers said is as wrong as other than that.
type cachedAssignment struct {
	Cluster string `json:"cluster,omitempty"`
	Node    string `json:"node,omitempty"`
	// Identity is the node's own, for the case that node.json and its copy are lost.
	Identity *identity `json:"identity,omitempty"`
	assignment.Assignment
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

func (e *assignmentEncoder) encode(a *assignment.Assignment, id *identity) ([]byte, error) {
	// The outer field hides the assignment's own, and comes last.
	b, err := json.Marshal(struct {
		cachedAssignment
		Nodes [0]spec.Node `json:"nodes"`
	}{cachedAssignment: cachedAssignment{Cluster: id.Cluster.ID, Node: id.NodeID, Identity: id, Assignment: *a}})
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
func decodeAssignment(b []byte, cluster, node string) (*assignment.Assignment, error) {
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
	return &c.Assignment, nil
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

func assignmentPath(dataDir string) string { return filepath.Join(dataDir, "assignment.json") }

func (m *member) assignmentPath() string { return assignmentPath(m.cfg.DataDir) }

// loadAssignment takes what the managers said last, so that the node works
// while none of them is up. Without it nothing is known, which is not to say that
// there is nothing: what is there stays until the managers say it again.
func (m *member) loadAssignment() {
	m.mu.Lock()
	cluster, node, entered := m.ident.Cluster.ID, m.ident.NodeID, m.assigned != nil
	m.mu.Unlock()
	if entered {
		return // by init or join just now: the first assignment is to come
	}
	var a *assignment.Assignment
	b, err := os.ReadFile(m.assignmentPath())
	if errors.Is(err, os.ErrNotExist) {
		err = errors.New("the file is missing")
	} else if err == nil {
		a, err = decodeAssignment(b, cluster, node)
	}
	if err != nil {
		m.log.Warn("no valid cached assignment: keeping tasks and network unchanged until a manager responds", "file", m.assignmentPath(), "error", err)
	}
	m.mu.Lock()
	m.assigned, m.cacheErr = a, err
	m.mu.Unlock()
	if a != nil {
		m.nodes.Store(listOf(a))
	}
}

// cacheFault tells that the node does not know what the managers said last.
func (m *member) cacheFault() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cacheErr == nil || m.fresh {
		return nil
	}
	return fmt.Errorf("no valid cached assignment: %s: %w", m.assignmentPath(), m.cacheErr)
}

func (m *member) saveAssignment(a *assignment.Assignment) {
	m.saveMu.Lock()
	defer m.saveMu.Unlock()
	m.mu.Lock()
	id := *m.ident
	m.mu.Unlock()
	b, err := m.encoder.encode(a, &id)
	if err == nil {
		err = durable.WriteFile(m.assignmentPath(), b)
	}
	m.kept.note("assignment", err)
}

// saveEvery bounds how often the assignment is written: the file is whole each
// time, and so its cost grows with what is there. It is only for the case that the
// agent starts while no manager answers, and what is a moment old is as good then
// as what is new, which the managers tell as soon as they are there.
const saveEvery = 500 * time.Millisecond

const (
	savePerNode = 5 * time.Millisecond
	saveLatest  = 5 * time.Second
)

// saveLoop keeps what the managers said last, soon after they said it; at the end,
// what they said last of all.
func (m *member) saveLoop() {
	var saved *assignment.Assignment
	save := func() {
		a := m.assignment()
		if a.Known() && a != saved {
			m.saveAssignment(a)
			saved = a
		}
	}
	defer save()
	m.mu.Lock()
	if !m.fresh {
		saved = m.assigned
	}
	m.mu.Unlock()
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-m.saveWake:
		}
		// The file lists all nodes. In a large cluster it waits for the changes that follow.
		if m.assignment().IsLarge() && saved != nil && !sleep.For(m.ctx, min(time.Duration(len(saved.Nodes))*savePerNode, saveLatest)) {
			return
		}
		save()
		if !sleep.For(m.ctx, saveEvery) {
			return
		}
	}
}
