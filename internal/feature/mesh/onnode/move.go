package onnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/spec"
)

const (
	device = reserved.DevMesh

	movePoll = 100 * time.Millisecond
	// moveRest lets the cluster get over one move before the next.
	moveRest  = time.Second
	checkTime = 5 * time.Second // for one node
	checkMost = 64              // nodes at a time
)

// move gives the node its address in the mesh when it is its turn, and it reaches all others there.
func (n *Node) move(ctx context.Context) {
	id := n.cfg.Self.Get()
	for !id.InMesh() && sleep.For(ctx, movePoll) {
		a := n.cfg.Assignment()
		if !a.Known() || !hasTurn(a.Nodes, id.NodeID) || !sleep.For(ctx, moveRest) {
			continue
		}
		waits := ""
		if missed := unreached(ctx, a.Nodes, id.NodeID); len(missed) > 0 {
			waits = fmt.Sprintf("it doesn't reach %s through the mesh: open port %d/udp between the nodes, "+
				"and let their firewalls accept what comes from device %s", spec.Few(missed), id.ControlPort, device)
		}
		n.mu.Lock()
		n.waits = waits
		n.mu.Unlock()
		if waits == "" && ctx.Err() == nil {
			n.cfg.Log.Info("moving into the mesh", "was", id.Addr, "is", spec.MeshAddr(id.Number))
			n.cfg.Self.Update(func(id *identity.Identity) { id.EnterMesh(); id.Moved = true })
			n.cfg.Restart()
			return
		}
	}
}

// hasTurn reports whether a node is the next to move. None moves before all have started the mesh. Nodes behind a NAT go first
// and together, because a node in the mesh can't send to their advertised addresses. Managers go last.
func hasTurn(nodes []spec.Node, self string) bool {
	var outside []*spec.Node
	for i := range nodes {
		switch x := &nodes[i]; {
		case x.Mesh == nil:
			return false
		case !spec.InMesh(x.Addr) && x.Status == spec.NodeReady:
			outside = append(outside, x)
		}
	}
	if slices.ContainsFunc(outside, behindNAT) {
		return slices.ContainsFunc(outside, func(x *spec.Node) bool { return x.ID == self && behindNAT(x) })
	}
	return len(outside) > 0 && self == slices.MinFunc(outside, func(a, b *spec.Node) int {
		return cmp.Or(-cmp.Compare(a.Role, b.Role), cmp.Compare(a.Number, b.Number))
	}).ID
}

// unreached returns the names of the running nodes that don't answer at their addresses in the mesh.
func unreached(ctx context.Context, nodes []spec.Node, self string) (names []string) {
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(checkMost)
	for i := range nodes {
		x := &nodes[i]
		if x.ID == self || x.Status != spec.NodeReady {
			continue
		}
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, checkTime)
			defer cancel()
			if !answers(ctx, netip.AddrPortFrom(spec.MeshAddr(x.Number), uint16(x.ControlPort)).String()) {
				mu.Lock()
				defer mu.Unlock()
				names = append(names, x.Name)
			}
			return nil
		})
	}
	_ = g.Wait() // none fails
	slices.Sort(names)
	return names
}

// answers reports whether a machine accepts or refuses a connection. A node outside of the mesh doesn't listen there yet.
func answers(ctx context.Context, addr string) bool {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil {
		_ = c.Close()
	}
	return err == nil || errors.Is(err, syscall.ECONNREFUSED)
}
