// Package onnode is a node's part in the mesh. It starts the mesh's process and tells it of the other nodes, reports the
// ways, moves the node into the mesh, and finds the cluster again when the list of nodes is too old.
package onnode

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

const (
	lookEvery  = 500 * time.Millisecond
	retryAfter = 2 * time.Second
	// farewell is how long a removed node stays in the mesh, so that one that leaves gets the answer to its call.
	farewell = 700 * time.Millisecond
	// steadyLooks is how often in a row a node must find itself open or hidden before it becomes a relay, or stops being one.
	steadyLooks = 2
)

// Config is what a Node needs of the agent.
type Config struct {
	Launcher     mesh.Launcher // nil: the node can't take part in a mesh
	Self         *identity.Keeper
	Credentials  *peer.Credentials
	Assignment   func() *assignment.Assignment
	Client       func() *http.Client  // calls managers
	Managers     func() []string      // returns their control addresses, the likeliest first
	Silence      func() time.Duration // since a manager last answered
	Restart      func()               // starts the node's parts again, with another address
	Evicted      func(reason string)
	Present      func(context.Context, netip.AddrPort) bool // reports whether a machine responds
	Changed      func()                                     // is called when the managers should get a report
	Advertise    string                                     // the agent's --advertise-addr
	ServesRoutes func() bool
	Log          *slog.Logger
}

// Node is a node's part in the mesh. In a cluster without the mesh it does nothing.
type Node struct {
	cfg  Config
	wake chan struct{} // size 1
	key  func() (mesh.Key, error)

	syncing sync.Mutex // held by sync; guards the next group
	given   []mesh.Node
	givenOf *assignment.Assignment
	leaving time.Time // until when removed nodes stay; zero: there are none
	steady  int
	set     mesh.Settings // that the process has

	mu      sync.Mutex
	process mesh.Process // nil: not connected
	report  mesh.Report
	fault   error
	learned roster // from a join or a search; it counts until the assignment is as new
	stale   bool   // learned has changed
	waits   string // why the node doesn't move into the mesh
}

// New returns a Node. It starts nothing.
func New(cfg Config) *Node {
	cfg.Self.Update(func(id *identity.Identity) { id.Readvertise(cfg.Advertise) })
	return &Node{cfg: cfg, wake: make(chan struct{}, 1), key: sync.OnceValues(func() (mesh.Key, error) { return keyOf(cfg.Credentials) })}
}

// keyOf derives the private key for WireGuard from the node's own, which is on disk twice and never changes.
func keyOf(creds *peer.Credentials) (key mesh.Key, _ error) {
	der, err := x509.MarshalPKCS8PrivateKey(creds.Signer())
	if err != nil {
		return key, err
	}
	secret, err := hkdf.Key(sha256.New, der, nil, "shoal mesh key", len(key))
	copy(key[:], secret)
	key[0], key[31] = key[0]&248, key[31]&127|64 // as WireGuard stores it (RFC 7748, section 5)
	return key, err
}

func (n *Node) on() bool { return n.cfg.Self.Get().Cluster.Mesh }

// Describe returns what other nodes need to reach this one, or nil in a cluster without the mesh.
func (n *Node) Describe() *spec.MeshNode {
	n.mu.Lock()
	running := n.report.MTU > 0
	n.mu.Unlock()
	if !n.on() || !running {
		return nil
	}
	return n.Offer()
}

// Offer is Describe for a node that asks to join, and doesn't know yet whether the cluster has the mesh.
func (n *Node) Offer() *spec.MeshNode {
	key, err := n.key()
	if n.cfg.Launcher == nil || err != nil {
		return nil
	}
	id, public := n.cfg.Self.Get(), key.Public()
	first, forwarded := id.Outer.Advertised, id.Outer.Forwarded
	if !id.InMesh() {
		first, forwarded = id.Addr, id.NATed
	}
	n.mu.Lock()
	addrs, moved := slices.Clone(n.report.Addrs), movedTo(first, n.report.Status)
	n.mu.Unlock()
	if forwarded || slices.Contains(addrs, first) || len(addrs) == 0 && identity.OwnAddr(first) {
		addrs = slices.Insert(slices.DeleteFunc(addrs, func(a netip.Addr) bool { return a == first }), 0, first)
	}
	if forwarded && moved.IsValid() {
		addrs = slices.Insert(addrs, 0, moved) // other nodes keep trying the advertised address, which comes first again if it answers
	}
	out := &spec.MeshNode{Key: public[:], Relay: (forwarded || id.Cluster.Mesh && !id.Outer.Hidden) && !id.Outer.Shut}
	for _, a := range addrs {
		if len(out.Endpoints) < spec.MaxMeshEndpoints && !n.floats(a) {
			out.Endpoints = append(out.Endpoints, netip.AddrPortFrom(a, uint16(id.ControlPort)))
		}
	}
	return out
}

func (n *Node) floats(a netip.Addr) bool {
	assigned := n.cfg.Assignment()
	return assigned != nil && slices.ContainsFunc(assigned.Addresses, func(f spec.Address) bool { return slices.Contains(f.Addrs, a) })
}

// Up returns when a node that is in the mesh has its address.
func (n *Node) Up() error {
	if id := n.cfg.Self.Get(); !id.InMesh() {
		return nil
	}
	return n.sync()
}

// Take tells the Node of a new assignment.
func (n *Node) Take(a *assignment.Assignment) {
	if a.Mesh {
		n.cfg.Self.Update(func(id *identity.Identity) { id.Cluster.Mesh, id.Cluster.MeshIsolation = true, a.MeshIsolation })
		wake.Up(n.wake)
	}
}

// Run keeps the mesh's process running and up to date until ctx ends. The process continues.
func (n *Node) Run(ctx context.Context) {
	for !n.on() {
		select {
		case <-ctx.Done():
			return
		case <-n.wake:
		}
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { n.move(ctx) })
	wg.Go(func() { n.search(ctx) })
	for {
		pause := sleep.UntilBeat(lookEvery)
		if err := n.sync(); err != nil {
			n.cfg.Log.Error("the mesh doesn't work on this node; retrying", "error", err)
			pause = retryAfter
		} else if !n.leaving.IsZero() {
			pause = min(pause, time.Until(n.leaving))
		}
		select {
		case <-ctx.Done():
			return
		case <-n.wake:
		case <-time.After(pause):
		}
	}
}

// Close ends the connection to the process.
func (n *Node) Close() { n.disconnect(nil) }

// Remove ends the mesh on a node that has failed to join, and stays on its own.
func (n *Node) Remove() error {
	if n.cfg.Launcher == nil {
		return nil
	}
	return n.cfg.Launcher.Cleanup()
}

func (n *Node) disconnect(why error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process != nil {
		_ = n.process.Close()
	}
	n.process, n.fault = nil, why
}

// sync gives the process the nodes, and reads its report. If the process has ended, it starts another at once.
func (n *Node) sync() error {
	n.syncing.Lock()
	defer n.syncing.Unlock()
	was := n.Describe()
	err := n.exchange()
	if err != nil {
		n.disconnect(err)
		if err = n.exchange(); err != nil {
			n.disconnect(err)
		}
	}
	if !was.Same(n.Describe()) {
		n.cfg.Changed()
	}
	return err
}

func (n *Node) exchange() error {
	p, err := n.connect()
	if err != nil {
		return err
	}
	if adjustable, ok := p.(mesh.Adjustable); ok && n.settings() != n.set {
		set := n.settings()
		if err := adjustable.Set(set); err != nil {
			return fmt.Errorf("give the mesh's process its settings: %w", err)
		}
		n.set = set
	}
	if nodes, changed := n.wanted(); changed {
		if err := p.SetNodes(nodes); err != nil {
			return fmt.Errorf("tell the mesh's process of the nodes: %w", err)
		}
	}
	report, err := p.Report()
	if err != nil {
		return err
	}
	n.mu.Lock()
	n.report, n.fault = report, nil
	n.mu.Unlock()
	if n.steady++; !report.Open && !report.Hidden || report.Hidden == n.cfg.Self.Get().Outer.Hidden {
		n.steady = 0
	} else if n.steady >= steadyLooks {
		n.cfg.Self.Update(func(id *identity.Identity) { id.Outer.Hidden = report.Hidden })
	}
	// The last relay stays one, because a measurement can be wrong.
	if report.Entry == mesh.Reached || report.Entry == mesh.Shut && report.OpenHome {
		n.cfg.Self.Update(func(id *identity.Identity) { id.Outer.Shut = report.Entry == mesh.Shut })
	}
	return nil
}

func (n *Node) settings() mesh.Settings {
	id := n.cfg.Self.Get()
	return mesh.Settings{Forwarded: id.Outer.Forwarded || id.NATed, Isolated: id.Cluster.MeshIsolation == spec.IsolationOn,
		Routes: n.cfg.ServesRoutes()}
}

func (n *Node) connect() (mesh.Process, error) {
	n.mu.Lock()
	p := n.process
	n.mu.Unlock()
	if p != nil {
		return p, nil
	}
	if n.cfg.Launcher == nil {
		return nil, errors.New("this agent can't take part in a mesh")
	}
	key, err := n.key()
	if err != nil {
		return nil, fmt.Errorf("key for the mesh: %w", err)
	}
	id := n.cfg.Self.Get()
	self := mesh.Self{Cluster: id.Cluster.ID, Number: id.Number, Key: key, Port: uint16(id.ControlPort), Settings: n.settings()}
	n.set = self.Settings
	if p, err = n.cfg.Launcher.Open(self); err != nil {
		return nil, err
	}
	n.given, n.givenOf = nil, nil
	n.mu.Lock()
	defer n.mu.Unlock()
	n.process, n.stale = p, true
	return p, nil
}

// wanted returns the nodes for the process, if they are known and have changed.
func (n *Node) wanted() (nodes []mesh.Node, changed bool) {
	a := n.cfg.Assignment()
	n.mu.Lock()
	stale := n.stale
	n.stale = false
	n.mu.Unlock()
	over := !n.leaving.IsZero() && !time.Now().Before(n.leaving)
	if !stale && !over && (a == n.givenOf || a.Known() && a.SameNodes(n.givenOf.Plane())) {
		return nil, false
	}
	r := n.roster()
	if n.givenOf = a; len(r.Nodes) == 0 {
		return nil, false
	}
	nodes = r.meshNodes()
	n.cfg.Self.Update(func(id *identity.Identity) { id.Outer.Relays = r.relays(id.NodeID, savedRelays) })
	listed := map[int]bool{}
	for _, x := range nodes {
		listed[x.Number] = true
	}
	if over {
		n.leaving = time.Time{}
	}
	for _, was := range n.given {
		if !listed[was.Number] && !over {
			if nodes = append(nodes, was); n.leaving.IsZero() {
				n.leaving = time.Now().Add(farewell)
			}
		}
	}
	changed = !reflect.DeepEqual(nodes, n.given)
	n.given = nodes
	return nodes, changed
}
