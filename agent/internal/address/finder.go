package address

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

const (
	greetEvery = time.Second
	greetTime  = 2 * time.Second // for one node
	greetMost  = 64              // nodes in one round
	// slowRounds is how many rounds pass between greetings that will probably find nothing.
	slowRounds = 5
	// lostAfter is how long no manager must have answered before a node asks the others where they are.
	lostAfter = 10 * time.Second
	// foundFor is how long an address counts after its manager was last heard there.
	foundFor = 15 * time.Second
	maxBody  = 16 << 10 // bytes
)

// greeting is what two nodes tell each other. It is both the request and the answer.
type greeting struct {
	Node string         `json:"node"` // the sender's ID
	At   netip.AddrPort `json:"at"`   // its control address
	// Managers has the addresses at which the sender has found managers, by their IDs. The receiver checks them itself.
	Managers map[string]netip.AddrPort `json:"managers,omitempty"`
}

// FinderConfig is what a Finder needs of its node.
type FinderConfig struct {
	Self       func() identity.Identity
	Assignment func() *assignment.Assignment
	Peer       *peer.Peer
	Silence    func() time.Duration // since a manager last answered
}

// Finder knows the managers that are no longer where the list of nodes says.
type Finder struct {
	cfg FinderConfig

	mu    sync.Mutex
	found map[string]sighting       // by node ID
	leads map[string]netip.AddrPort // what other nodes say, until it is checked
}

type sighting struct {
	at    netip.AddrPort
	heard time.Time
}

// NewFinder returns a Finder that has found nobody.
func NewFinder(cfg FinderConfig) *Finder {
	return &Finder{cfg: cfg, found: map[string]sighting{}, leads: map[string]netip.AddrPort{}}
}

// managers returns the addresses of the managers that have moved.
func (f *Finder) managers() map[string]netip.AddrPort {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.found, func(_ string, s sighting) bool { return time.Since(s.heard) > foundFor })
	out := map[string]netip.AddrPort{}
	for id, s := range f.found {
		out[id] = s.at
	}
	return out
}

// Moved returns the control address to which a manager has moved, or "".
func (f *Finder) Moved(id string) string {
	if at, ok := f.managers()[id]; ok {
		return at.String()
	}
	return ""
}

// Addrs returns the control addresses of all managers that have moved.
func (f *Finder) Addrs() (out []string) {
	for _, at := range f.managers() {
		out = append(out, at.String())
	}
	slices.Sort(out)
	return out
}

func (f *Finder) nodes() []spec.Node {
	if a := f.cfg.Assignment(); a != nil {
		return a.Nodes
	}
	return nil
}

func listed(n *spec.Node) netip.AddrPort { return netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)) }

// greeting has the listed managers, too: a node that was switched off has an older list.
func (f *Finder) greeting() greeting {
	id := f.cfg.Self()
	g := greeting{id.NodeID, netip.AddrPortFrom(id.Addr, uint16(id.ControlPort)), f.managers()}
	for _, n := range f.nodes() {
		if _, moved := g.Managers[n.ID]; !moved && n.Role == spec.RoleManager {
			g.Managers[n.ID] = listed(&n)
		}
	}
	return g
}

// hear takes the greeting of a node that has shown its certificate.
func (f *Finder) hear(g greeting, manager bool) {
	a, self := f.cfg.Assignment(), f.cfg.Self().NodeID
	node := func(id string) *spec.Node {
		if a == nil || id == self {
			return nil
		}
		return a.Node(id)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := node(g.Node); n != nil && listed(n) == g.At {
		delete(f.found, g.Node)
	} else if manager && g.At.IsValid() && g.Node != self {
		f.found[g.Node] = sighting{g.At, time.Now()}
	}
	for id, at := range g.Managers {
		if n := node(id); n != nil && id != g.Node && listed(n) != at && f.found[id].at != at {
			f.leads[id] = at
		}
	}
}

// ServeHTTP answers the greeting of another node.
func (f *Finder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var g greeting
	caller := peer.CallerFrom(r.Context())
	if err := json.NewDecoder(io.LimitReader(r.Body, maxBody)).Decode(&g); err != nil || g.Node != caller.ID {
		http.Error(w, "the greeting is not the caller's own", http.StatusBadRequest)
		return
	}
	f.hear(g, caller.Kind == peer.Manager)
	_ = json.NewEncoder(w).Encode(f.greeting())
}

// exchange sends a greeting to a host, and returns its answer.
func (f *Finder) exchange(ctx context.Context, c *http.Client, host string) (answer greeting, err error) {
	ctx, cancel := context.WithTimeout(ctx, greetTime)
	defer cancel()
	defer c.CloseIdleConnections()
	body, err := json.Marshal(f.greeting())
	if err != nil {
		return answer, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+host+peer.GreetingPath, bytes.NewReader(body))
	if err != nil {
		return answer, err
	}
	resp, err := c.Do(req)
	if err != nil {
		return answer, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return answer, fmt.Errorf("it answers %s", resp.Status)
	}
	return answer, json.NewDecoder(io.LimitReader(resp.Body, maxBody)).Decode(&answer)
}

// Ask greets the manager at an address that a user has given.
func (f *Finder) Ask(ctx context.Context, addr string) error {
	g, err := f.exchange(ctx, f.cfg.Peer.Managers(), addr)
	if err != nil {
		return fmt.Errorf("no manager of this node's cluster answers at %s: %w", addr, err)
	}
	f.hear(g, true)
	return nil
}

// Run greets other nodes while this one, or a manager, is not where they expect it.
func (f *Finder) Run(ctx context.Context) {
	for round := 0; ; round++ {
		var wg sync.WaitGroup
		for id, at := range f.toGreet(round%slowRounds == 0) {
			wg.Go(func() {
				c := f.cfg.Peer.NodesBy(func(string) (string, error) { return at.String(), nil })
				if g, err := f.exchange(ctx, c, id); err == nil && g.Node == id {
					n := f.cfg.Assignment().Node(id)
					f.hear(g, n != nil && n.Role == spec.RoleManager)
				}
			})
		}
		if wg.Wait(); !sleep.Beat(ctx, greetEvery) {
			return
		}
	}
}

// toGreet returns the nodes of one round, by their IDs.
func (f *Finder) toGreet(slow bool) map[string]netip.AddrPort {
	nodes, self := f.nodes(), f.cfg.Self()
	if len(nodes) == 0 {
		return nil
	}
	out := f.managers()
	f.mu.Lock()
	maps.Copy(out, f.leads)
	clear(f.leads)
	f.mu.Unlock()
	own, lost := f.cfg.Assignment().Node(self.NodeID), f.cfg.Silence() > lostAfter
	unlisted, manager := own != nil && own.Addr != self.Addr, self.Role == spec.RoleManager
	var wanted func(*spec.Node) bool
	most := greetMost
	switch {
	case unlisted && (manager || f.cfg.Silence() > greetTime), slow && self.Moved && manager && lost:
		wanted = func(*spec.Node) bool { return true }
	case slow && self.Moved && manager: // they may have been off while it moved
		wanted = func(n *spec.Node) bool { return n.Status == spec.NodeDown }
	case slow && lost:
		wanted, most = func(*spec.Node) bool { return true }, len(out)+1
	default:
		return out
	}
	for _, i := range rand.Perm(len(nodes)) {
		n := &nodes[i]
		if _, has := out[n.ID]; !has && n.ID != self.NodeID && wanted(n) && (len(out) < most || manager && n.Role == spec.RoleManager) {
			out[n.ID] = listed(n)
		}
	}
	return out
}
