// Package claims checks with the managers the endpoints that other nodes announce.
package claims

import (
	"cmp"
	"iter"
	"log/slog"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/spec"
)

// A node signs what it says it runs, and so says no more than that it is the one who
// says it: with its key somebody could say that it has another task's address, or a
// replica of any service. So the managers are asked whether they gave it that. An
// endpoint of which they have not said so yet is left out of the View: it takes a
// round trip, and the endpoint is told of before its program starts. Where they have not
// answered for longer than they take to elect a leader, and for what comes with a network
// that is new here, it counts until they do: a VIP is not to miss what is alive for want
// of a manager. But never against what they have given: an address of that is not taken
// from its task by who says that it has it, too.
//
// What they have given is kept in given.json, for an agent that starts while no manager
// answers: nobody is given an address then, so who had it last still has.
//
// Tried and dropped: the managers' signature on each task in its node's record. It is
// worth as much after the address has gone to another task, and a node that knows
// nothing of it could not be told from one that leaves it out.

// Bounds of questions about claims.
const (
	claimTimeout = time.Second           // of one
	claimAgain   = 2 * time.Second       // between those about what was given before
	claimGrace   = assignment.AloneAfter // of managers that have answered before, and don't
	claimRest    = 15                    // in a large or calm cluster, only every so many of those is asked
	claimBatch   = 1000                  // claims in one
	claimPerNode = 100                   // of them, of one node: none keeps the others waiting
	claimOld     = 50                    // of those that are asked about again
)

// claims are the endpoints of other nodes, and what the managers say of them.
type claims struct {
	wake chan struct{} // size 1
	self string
	log  *slog.Logger

	mu        sync.Mutex
	networks  map[string]bool // on this node, at the last View
	known     map[claimKey]*claim
	open      map[claimKey]bool    // of known, those that may be refused: all that weren't given when a View last asked
	again     []claimKey           // given ones, the longest not asked about first
	holders   map[holding]claimKey // who was given an address last, of those in known
	answering bool                 // the managers have answered a question within claimGrace
	answer    time.Time            // when they last did
	look      uint64               // number of the View that is being made, or was made last
	made      uint64               // of the one that was made last
	warned    map[string]time.Time
	news      bool // what is given is not what was taken to be kept last
}

type claimKey struct{ node, task, network string }

type holding struct {
	network string
	addr    netip.Addr
}

type claim struct {
	e       spec.Endpoint
	verdict verdict
	early   bool   // it counts before there is a verdict
	doubted bool   // it was given, and the managers deny it now: a rename is on its way
	queued  bool   // it is in claims.again
	kept    bool   // it is known from given.json, and no manager has answered since
	look    uint64 // View that it was last in; present: it is in all, until it is dropped

	before *spec.Endpoint // what was given before e changed, see standIn
}

type verdict int

const (
	pending verdict = iota
	given
	wrong
)

func newClaims(self string, log *slog.Logger) *claims {
	return &claims{wake: make(chan struct{}, 1), self: self, log: log, networks: map[string]bool{}, known: map[claimKey]*claim{}, open: map[claimKey]bool{},
		holders: map[holding]claimKey{}, warned: map[string]time.Time{}}
}

// refused tells whether an endpoint is to be left out of the View that is being made.
func (c *claims) refused(e spec.Endpoint) bool {
	if e.Node == c.self {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	k := claimKey{e.Node, e.Task, e.Network}
	x := c.known[k]
	switch {
	case x == nil:
		x = &claim{e: e, early: !c.networks[e.Network]}
		c.known[k] = x
	case !sameClaim(x.e, e):
		x.keepGiven()
		// Another name of what was given counts meanwhile: its connections go on.
		x.early = x.verdict == given && x.e.Service == e.Service && slices.Equal(x.e.Addrs, e.Addrs)
		c.release(k, x)
		x.e, x.verdict, x.doubted = e, pending, false
	}
	if x.look, c.open[k] = present, true; x.verdict == given {
		delete(c.open, k)
	}
	if x.verdict == pending {
		wake.Up(c.wake)
		return c.answering && !x.early || c.held(k, x)
	}
	return x.verdict == wrong
}

const present = math.MaxUint64

// dropped notes that the View that is being made doesn't ask about an endpoint any more.
func (c *claims) dropped(e spec.Endpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x := c.known[claimKey{e.Node, e.Task, e.Network}]; x != nil {
		x.look = c.made
	}
}

// unsettled returns the task, network and node of each endpoint that refused may judge otherwise than it last did.
func (c *claims) unsettled() (out []spec.Endpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for k := range c.open {
		out = append(out, spec.Endpoint{Task: k.task, Network: k.network, Node: k.node})
	}
	return out
}

// held tells whether another has been given an address that k claims.
func (c *claims) held(k claimKey, x *claim) bool {
	for _, a := range x.e.Addrs {
		h, ok := c.holders[holding{k.network, a}]
		if !ok || h == k {
			continue
		}
		if y := c.known[h]; y != nil && y.verdict == given && (y.look >= c.made || y.kept) && slices.Contains(y.e.Addrs, a) &&
			!succeeds(x.e, y.e) {
			return true
		}
	}
	return false
}

// succeeds reports whether an endpoint claims to have got a stable address after another one.
func succeeds(e, before spec.Endpoint) bool {
	return e.Service == before.Service && before.Tenure != 0 && e.Tenure > before.Tenure
}

// holds notes that k was given what it claims.
func (c *claims) holds(k claimKey, x *claim) {
	for _, a := range x.e.Addrs {
		c.holders[holding{k.network, a}] = k
	}
}

// given are the claims that the managers have said to be right, in order, if those are
// others than at the last call.
func (c *claims) given() (out []spec.Endpoint, news bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.news {
		return nil, false
	}
	c.news = false
	for _, x := range c.known {
		if x.verdict == given {
			out = append(out, x.e)
		}
	}
	slices.SortFunc(out, func(a, b spec.Endpoint) int {
		return cmp.Or(strings.Compare(a.Task, b.Task), strings.Compare(a.Network, b.Network))
	})
	return out, true
}

// remember takes what given was, of an agent before this one.
func (c *claims) remember(eps []spec.Endpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range eps {
		k := claimKey{e.Node, e.Task, e.Network}
		if c.known[k] == nil && e.Node != c.self {
			x := &claim{e: e, verdict: given, queued: true, kept: true}
			c.known[k] = x
			c.again = append(c.again, k)
			c.holds(k, x)
		}
	}
}

// release forgets that k was given what it has claimed.
func (c *claims) release(k claimKey, x *claim) {
	c.news = c.news || x.verdict == given
	for _, a := range x.e.Addrs {
		if h := (holding{k.network, a}); c.holders[h] == k {
			delete(c.holders, h)
		}
	}
}

// sameClaim tells whether two endpoints say the same of what the managers gave.
func sameClaim(a, b spec.Endpoint) bool {
	return a.Tenure == b.Tenure && a.ByWorker == b.ByWorker &&
		a.TaskName == b.TaskName && a.Service == b.Service && slices.Equal(a.Addrs, b.Addrs) && slices.Equal(a.Aliases, b.Aliases)
}

// begin and end are before and after a View is made.
func (c *claims) begin() {
	c.mu.Lock()
	c.look++
	c.mu.Unlock()
}

func (c *claims) end(v *spec.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.made = c.look
	clear(c.networks)
	for _, n := range v.WithLANs() {
		c.networks[n.ID] = true
	}
}

// take returns what is to be asked: what has no verdict yet, and some of the rest if
// old is set, when also what is in no View any more is forgotten.
func (c *claims) take(old bool) (keys []claimKey, eps []spec.Endpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	add := func(k claimKey, x *claim) { keys, eps = append(keys, k), append(eps, x.e) }
	perNode := map[string]int{}
	for k, x := range c.among(old) {
		switch {
		case old && x.look < c.made && !x.kept: // the newest View may be half made
			delete(c.known, k)
			delete(c.open, k)
			c.release(k, x)
		case len(keys) < claimBatch && perNode[k.node] < claimPerNode && (x.verdict == pending || old && (x.verdict == wrong || x.doubted)):
			perNode[k.node]++
			add(k, x)
		}
	}
	for n := 0; old && n < claimOld && len(c.again) > 0; {
		k := c.again[0]
		c.again = c.again[1:]
		if x := c.known[k]; x != nil && x.queued && x.verdict == given {
			if x.queued = false; !x.doubted { // or it is there already
				add(k, x)
				n++
			}
		}
	}
	return keys, eps
}

// among yields all claims, or only the open ones.
func (c *claims) among(all bool) iter.Seq2[claimKey, *claim] {
	if all {
		return maps.All(c.known)
	}
	return func(yield func(claimKey, *claim) bool) {
		for k := range c.open {
			if !yield(k, c.known[k]) {
				return
			}
		}
	}
}

// answered notes what the managers said, or with an error that they did not. It tells
// whether there is another View for that.
func (c *claims) answered(keys []claimKey, eps []spec.Endpoint, no map[uint32]bool, err error, now time.Time) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.answering
	if err == nil {
		c.answering, c.answer = true, now
	} else {
		c.answering = c.answering && now.Sub(c.answer) < claimGrace
	}
	if changed = was != c.answering; changed && c.answering {
		for _, x := range c.known { // they have counted up to now
			x.early, x.kept = true, false
		}
	}
	for i, k := range keys {
		x := c.known[k]
		if x == nil || !sameClaim(x.e, eps[i]) {
			continue
		}
		was := x.verdict
		switch {
		case err != nil:
		case no[uint32(i)] && was == given && !x.doubted:
			x.doubted = true
		case no[uint32(i)]:
			x.verdict, x.doubted, c.open[k] = wrong, false, true
		default:
			x.verdict, x.doubted = given, false
		}
		if c.news = c.news || (was == given) != (x.verdict == given); x.verdict == given {
			c.holds(k, x)
		}
		if x.verdict == given && !x.queued {
			x.queued = true
			c.again = append(c.again, k)
		}
		if changed = changed || was != x.verdict; x.verdict == wrong && was != wrong && time.Since(c.warned[k.node]) > time.Minute {
			c.warned[k.node] = time.Now()
			c.log.Warn("ignoring an endpoint that the managers did not assign to its node", "node", k.node, "task", k.task, "network", k.network, "addrs", x.e.Addrs)
		}
	}
	return changed
}

// rested has claimGrace begin with the first question that got no answer. In a large or calm cluster
// the last answer may be old only because nothing was asked.
func (c *claims) rested(asked time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answer = asked
}

// disputed reports whether the managers have denied a claim.
func (c *claims) disputed() bool {
	return c.any(true, func(x *claim) bool { return x.doubted || x.verdict == wrong })
}

// withheld reports whether an endpoint on one of the networks waits for the managers' verdict.
func (c *claims) withheld(networks []string) bool {
	return c.any(false, func(x *claim) bool {
		return x.verdict == pending && c.answering && !x.early && x.look >= c.made && slices.Contains(networks, x.e.Network)
	})
}

func (c *claims) any(all bool, is func(*claim) bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.among(all) {
		if is(x) {
			return true
		}
	}
	return false
}

// wrongs are how many claims of each node the managers deny.
func (c *claims) wrongs() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := map[string]int{}
	for k, x := range c.known {
		if x.verdict == wrong && x.look >= c.made {
			out[k.node]++
		}
	}
	return out
}

// keepAgain has given tell everything again.
func (c *claims) keepAgain() {
	c.mu.Lock()
	c.news = true
	c.mu.Unlock()
}
