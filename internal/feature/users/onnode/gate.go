// Package onnode is where a node learns who makes a call. It lets users in, has the leader check what they do on this
// node, and tells the leader what happened here, for the audit log.
package onnode

import (
	"cmp"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// Docker makes servers of Docker's API. Both fields may be nil.
type Docker struct {
	Full func(*client.Client) http.Handler
	// ReadOnly calls refused with each request that it refuses.
	ReadOnly func(c *client.Client, refused func(request string)) http.Handler
}

// Config is what a Gate needs of its node.
type Config struct {
	Socket  string // the agent's
	Self    func() *identity.Identity
	Manager func() Manager // returns nil while the node runs none
	Docker  Docker
	Log     *slog.Logger
}

// Gate lasts as long as its agent.
type Gate struct {
	cfg      Config
	socket   *http.Client
	managers rpc.ControlClient
	local    atomic.Pointer[http.Handler] // the API of the agent's socket
	dockers  *lru.Cache[access.Actor, http.Handler]
	views    chan struct{} // holds one for each question of a read-only API
	recorder
}

// New returns a Gate. Run starts it.
func New(cfg Config) *Gate {
	g := &Gate{cfg: cfg, socket: peer.UnixClient(cfg.Socket), views: make(chan struct{}, maxViews)}
	g.managers, g.wake = rpc.NewControlClient(g.socket, "http://shoal"), make(chan struct{}, 1)
	g.dockers, _ = lru.New[access.Actor, http.Handler](spec.MaxUsers) // fails only for a size below 1
	return g
}

// Local wraps the API of the agent's socket. A request there can name a user, and then has only that user's rights.
func (g *Gate) Local(next http.Handler) http.Handler {
	var h http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m := g.cfg.Manager(); m != nil && r.Header.Get(access.WantManagersHeader) != "" {
			managers, roots := m.Whereabouts()
			w.Header().Set(access.ManagersHeader, strings.Join(managers, ","))
			w.Header().Set(access.RootsHeader, strings.Join(roots, ","))
		}
		a := access.Of(r.Header)
		if a.User != "" {
			g.asUser(w, r, a, next)
			return
		}
		if calls.Of(r.URL.Path).Has(calls.Audited) {
			own := access.Attributed(r.Context())
			a.Name, a.Via, a.Source = cmp.Or(a.Name, own.Name), cmp.Or(a.Via, own.Via), cmp.Or(a.Source, g.cfg.Self().Name)
			a.Set(r.Header)
		}
		next.ServeHTTP(w, r)
	})
	g.local.Store(&h)
	return h
}

// asUser serves a user's call until the user's rights change. The leader checks all but those of the service Local.
func (g *Gate) asUser(w http.ResponseWriter, r *http.Request, a access.Actor, next http.Handler) {
	u, err := g.login(r.Context(), a)
	path := r.URL.Path
	if err == nil && !strings.HasPrefix(path, "/shoal.v1.Control/") && !strings.HasPrefix(path, "/shoal.v1.Node/") {
		if err = access.Admit(u, calls.Of(path), ""); err != nil {
			g.refuse(a, calls.Of(path).Action, "", err)
		}
	}
	if err != nil {
		_ = connect.NewErrorWriter().Write(w, r, err)
		return
	}
	ctx, stop := g.watch(r.Context(), a, u, func() {
		rc := http.NewResponseController(w)
		_, _ = rc.SetReadDeadline(time.Now()), rc.SetWriteDeadline(time.Now())
	})
	defer stop()
	next.ServeHTTP(w, r.WithContext(ctx))
}

// As returns a client of the agent that makes all calls as an actor.
func (g *Gate) As(a access.Actor) *client.Client {
	return client.Through(g.cfg.Socket, access.As(g.socket, a))
}
