package checks

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/spec"
)

func TestDoctorReadsTheClocksOfWorkers(t *testing.T) {
	agents := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Host {
		case "late":
			w.Header().Set("Date", time.Now().Add(-time.Hour).UTC().Format(http.TimeFormat))
		case "silent":
			panic(http.ErrAbortHandler)
		}
	}))
	defer agents.Close()
	x := Nodes{Gossip: func() *gossip.Snapshot { return &gossip.Snapshot{} }, Client: func(func(string) (string, error)) *http.Client {
		return &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", agents.Listener.Addr().String())
		}}}
	}}
	for worker, want := range map[string]string{
		"right":  "ok the nodes' clocks agree",
		"late":   "warn the clock of late is 1h0m behind that of most nodes",
		"silent": "ok the clocks of 2 of 3 nodes were read, and agree",
	} {
		a := &assignment.Assignment{}
		for _, name := range []string{"self", "other", worker} {
			a.Nodes = append(a.Nodes, spec.Node{ID: name, Name: name, Role: spec.RoleWorker, Status: spec.NodeReady})
		}
		n := &doctor.Node{Full: true, Self: identity.Identity{NodeID: "self", Name: "self"}, Assignment: func() *assignment.Assignment { return a }}
		doctortest.Says(t, worker, doctortest.Lines(x.clocks(t.Context(), n, nil)), want)
	}
}
