package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/claims"
	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/feature/routes/onnode/certs"
	"github.com/shoalnet/shoal/internal/model/managerfiles"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/node/cache"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/node/listen"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// The steps that init, join, restore and leave share.

// busyWait is how long an init, join or leave waits for another before it is refused.
const busyWait = 2 * time.Second

// enter locks a.mu for what takes the node into a cluster or out of one. Who only looks,
// as an agent does that starts, holds it for a moment; another init, join or leave for
// longer.
func (a *Agent) enter(ctx context.Context) error {
	for end := time.Now().Add(busyWait); !a.mu.TryLock(); {
		if time.Now().After(end) || !sleep.For(ctx, 10*time.Millisecond) {
			return apierr.Precondition("another init, join or leave is running on this node: wait until it ends")
		}
	}
	return nil
}

// newIdentity is this node's identity in a cluster it is about to enter.
func (a *Agent) newIdentity(addrs identity.AddrFlags, role string) (*identity.Identity, error) {
	// Only now: a node that is in a cluster may be called so from before.
	named := a.identity().Renamed(a.cfg.NodeName, identity.HostName)
	if err := spec.ValidateNewName("node", named.Name); err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("%w: change the host name, or start the agent with another --node-name", err))
	}
	if addrs.Advertise == "" {
		addrs.Advertise = a.cfg.AdvertiseAddr
	}
	// A new ID, because machines that were made from one disk image have the same.
	id := &identity.Identity{Format: identity.Format, NodeID: spec.NewID(), Name: named.Name, Host: named.Host, Role: role,
		ControlPort: a.cfg.ControlPort, GossipPort: a.cfg.GossipPort, Outer: identity.Outer{Flag: new(a.cfg.AdvertiseAddr)}}
	if err := id.SetAddrs(addrs); err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	return id, nil
}

// checkPorts tries the ports that are opened only once the managers know of
// this node, so that a taken one leaves nothing half-made.
func checkPorts(id *identity.Identity) error {
	gossip := netip.AddrPortFrom(id.Listen(), uint16(id.GossipPort))
	ln, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(gossip))
	if err != nil {
		return connect.NewError(connect.CodeFailedPrecondition, listen.Explain("gossip", "tcp", gossip, "--gossip-port", err))
	}
	ln.Close()
	if err := listen.CheckUDP("gossip", gossip, "--gossip-port"); err != nil {
		return connect.NewError(connect.CodeFailedPrecondition, err)
	}
	if p := id.Cluster.DataPathPort; p != 0 {
		if err := listen.CheckUDP("VXLAN", netip.AddrPortFrom(id.DataPath(), uint16(p)), listen.DataPathPortFlag); err != nil {
			return connect.NewError(connect.CodeFailedPrecondition, err)
		}
	}
	return nil
}

// newMember is a member that tells this agent of its end and counts in its metrics.
func (a *Agent) newMember(ident *identity.Identity, creds *peer.Credentials) (*member, error) {
	m, err := newMember(a.cfg, ident, creds, a.log)
	if err != nil {
		return nil, err
	}
	m.restart, m.metrics, m.doctor, m.journal = a.restart, a.metrics, a.doctor, a.journal
	m.evicted = func(why string) {
		select {
		case a.evict <- why:
		default:
		}
	}
	return m, nil
}

// abandon undoes a failed init or join.
func (a *Agent) abandon(m *member) {
	m.stop()
	if err := a.forget(); err != nil {
		a.log.Error("can't clean up after a failed init or join", "error", err)
	}
}

// forget makes this node one of no cluster, on disk and in the kernel.
func (a *Agent) forget() error {
	errs := []error{a.cfg.Cleanup(), a.removeClusterFiles(), a.removeParked(), os.RemoveAll(a.cfg.logDir())}
	// A new ID: the old one is of the old cluster.
	id := &identity.Identity{Format: identity.Format, NodeID: spec.NewID(), Name: a.identity().Name, Host: a.identity().Host}
	a.setIdentity(id)
	errs = append(errs, id.Save(a.cfg.DataDir))
	return errors.Join(errs...)
}

// removeClusterFiles removes what a life in a cluster leaves on disk: of one
// that was left, or of an init or join that was cut short by the agent's death.
func (a *Agent) removeClusterFiles() error {
	errs := []error{durable.RemoveTwice(peer.Path(a.cfg.DataDir)), certs.Remove(a.cfg.DataDir, a.cfg.VolatileDir)}
	for _, p := range []string{managerfiles.Mark(a.cfg.DataDir), control.NextPath(a.cfg.DataDir), control.RaftDir(a.cfg.DataDir), control.LostPath(a.cfg.DataDir), cache.Path(a.cfg.DataDir), cache.ChangesPath(a.cfg.DataDir), claims.Path(a.cfg.DataDir), filepath.Join(a.cfg.DataDir, "gossip"), managerfiles.Lock(a.cfg.DataDir), managerfiles.Notices(a.cfg.DataDir)} {
		errs = append(errs, os.RemoveAll(p))
	}
	return errors.Join(errs...)
}
