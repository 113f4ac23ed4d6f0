package onnode

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// A copy of a node's disk has its key and its address in the mesh. Two machines with these would take each other's
// packets. So a machine that hasn't started the mesh yet asks a manager whether that address answers.

const (
	twinQuery = "twin"
	// twinProbe is how long the manager waits for the address, and twinWait how long the machine waits for a manager.
	twinProbe = 1200 * time.Millisecond
	twinWait  = 3 * time.Second
)

// RunsElsewhere reports whether another machine is in the mesh as this node. It is false if no manager can tell.
func RunsElsewhere(ctx context.Context, id identity.Identity, creds *peer.Credentials) bool {
	if !id.InMesh() || identity.OwnAddr(id.Addr) {
		return false
	}
	client := peer.New(peer.Config{Credentials: creds}).Managers()
	defer client.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, twinWait)
	defer cancel()
	hosts := slices.Clone(id.Outer.Seeds)
	for _, at := range append(slices.Clone(id.Outer.Relays), netip.AddrPortFrom(id.Outer.Advertised, uint16(id.ControlPort))) {
		if at.IsValid() && (!id.Outer.Hidden || at.Addr() != id.Outer.Advertised) {
			hosts = append(hosts, at.String())
		}
	}
	var taken atomic.Bool
	var wg sync.WaitGroup
	for _, host := range slices.Compact(slices.Sorted(slices.Values(hosts))) {
		wg.Go(func() {
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+host+peer.MeshPath+"?"+twinQuery, nil)
			if err != nil {
				return
			}
			resp, err := client.Do(req)
			if err != nil {
				return
			}
			defer resp.Body.Close()
			if resp.StatusCode == http.StatusConflict {
				taken.Store(true)
			}
			if resp.StatusCode == http.StatusConflict || resp.StatusCode == http.StatusNoContent {
				cancel()
			}
		})
	}
	wg.Wait()
	return taken.Load()
}

// serveTwin tells a caller whether a machine answers at its address in the mesh.
func (n *Node) serveTwin(w http.ResponseWriter, req *http.Request, nodes []spec.Node) {
	ctx, cancel := context.WithTimeout(req.Context(), twinProbe)
	defer cancel()
	status, caller := http.StatusNoContent, peer.CallerFrom(ctx).ID
	for i := range nodes {
		if x := &nodes[i]; x.ID == caller && n.cfg.Present(ctx, netip.AddrPortFrom(spec.MeshAddr(x.Number), uint16(x.ControlPort))) {
			status = http.StatusConflict
		}
	}
	w.WriteHeader(status)
}
