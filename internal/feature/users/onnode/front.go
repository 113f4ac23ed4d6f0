package onnode

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// This file implements peer.UserHost: it serves the connections of users, with Shoal's API and with Docker's.

// Serving implements peer.UserHost.
func (g *Gate) Serving() (serving, led bool) {
	m := g.cfg.Manager()
	if m == nil || g.local.Load() == nil {
		return false, false
	}
	leader, _ := m.Leader()
	return true, leader != ""
}

// Knows implements peer.UserHost.
func (g *Gate) Knows(key string) bool {
	_, err := g.login(context.Background(), access.Actor{Key: key})
	return err == nil
}

// Authority implements peer.UserHost.
func (g *Gate) Authority() (*peer.Root, error) {
	if m := g.cfg.Manager(); m != nil {
		return m.Authority()
	}
	return nil, errors.New("this node runs no manager now")
}

// OuterAddrs returns further addresses for the certificate that the docker command gets.
func (g *Gate) OuterAddrs() []netip.Addr {
	if m := g.cfg.Manager(); m != nil {
		return m.OuterAddrs()
	}
	return nil
}

// ServeHTTP implements peer.UserHost.
func (g *Gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c, own := peer.CallerFrom(r.Context()), strings.HasPrefix(r.URL.Path, "/shoal.v1.")
	a := access.Actor{Key: c.ID, Source: c.Addr.String(), Via: access.ViaDocker}
	if spec.InMesh(c.Addr) { // the user's own address is unknown
		a.Source = "via " + a.Source
	}
	if own {
		a.Via = access.ViaContext
	}
	u, err := g.login(r.Context(), a)
	if connect.CodeOf(err) == connect.CodeUnauthenticated {
		g.refuseKey(a, err)
	}
	a.User, a.Name = u.ID, u.Name
	switch local := g.local.Load(); {
	case err != nil && own:
		_ = connect.NewErrorWriter().Write(w, r, err)
	case err != nil:
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusForbidden)
		_ = json.NewEncoder(w).Encode(map[string]string{"message": client.Message(err)})
	case own && local != nil:
		self := g.cfg.Self()
		a.Set(r.Header)
		caller := peer.Caller{Kind: peer.Local, ID: self.NodeID, Cluster: self.Cluster.ID}
		(*local).ServeHTTP(w, r.WithContext(peer.WithCaller(r.Context(), caller)))
	case own || g.cfg.Docker.Full == nil:
		http.NotFound(w, r)
	default:
		// A connection that was taken over outlasts its request's context, and ends with that of its server.
		session, stop := g.watch(context.WithoutCancel(r.Context()), a, u, func() {})
		defer stop()
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(session, cancel)()
		srv := &http.Server{BaseContext: func(net.Listener) context.Context { return session }}
		g.docker(a).ServeHTTP(w, r.WithContext(context.WithValue(ctx, http.ServerContextKey, srv)))
	}
}

// docker returns an actor's own server of Docker's API, which can make no call as anybody else.
func (g *Gate) docker(a access.Actor) http.Handler {
	if h, ok := g.dockers.Get(a); ok {
		return h
	}
	h := g.cfg.Docker.Full(g.As(a))
	if first, ok, _ := g.dockers.PeekOrAdd(a, h); ok {
		return first
	}
	return h
}
