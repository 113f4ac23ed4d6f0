package control

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/control/internal/ownport"
	"github.com/shoalnet/shoal/internal/control/internal/relay"
	"github.com/shoalnet/shoal/internal/peer"
)

// This file has what a node does when it reaches other nodes, but not the leader.

// withRelays returns a request whose connection to the leader may pass another node.
func (f *Forwarder) withRelays(r *http.Request) *http.Request {
	d := relay.Dialer{Direct: peer.DialTCP, Leads: f.takesForLeader, Managers: f.cfg.Managers, Workers: f.workersFor, Do: f.askRelay}
	return r.WithContext(peer.WithDialer(r.Context(), d.Dial))
}

// askRelay sends a request to a manager by its address, or to a worker by its ID.
func (f *Forwarder) askRelay(r *http.Request) (*http.Response, error) {
	if r.URL.Port() == "" {
		return f.byID.Do(r)
	}
	return f.do(r)
}

// workersFor returns the workers to ask for a connection to a manager. Managers are the better relays, so it returns none
// while another manager may help.
func (f *Forwarder) workersFor(addr string) []string {
	managers := f.cfg.Managers()
	if !slices.Contains(managers, addr) || len(managers) > 1 && f.relaysTo() != "" {
		return nil
	}
	return f.workers.Pick(addr, time.Now())
}

// relaysTo returns the address of the leader that this node follows, or "".
func (f *Forwarder) relaysTo() string {
	f.mu.Lock()
	manager, known := f.manager, f.leader
	f.mu.Unlock()
	if manager != nil {
		return f.followed()
	}
	return known
}

// takesForLeader reports whether this node's calls go to the manager at an address.
func (f *Forwarder) takesForLeader(addr string) bool {
	if followed := f.followed(); followed != "" {
		return addr == followed
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return addr == f.found
}

// followed returns the address of the leader that this node's manager follows, or "".
func (f *Forwarder) followed() string {
	m, _ := f.local()
	if m == nil {
		return ""
	}
	if id, addr := m.Leader(); id != f.cfg.NodeID {
		return addr
	}
	return ""
}

// newPortWatcher returns the part that hands the leadership over when the leader's port is closed.
func newPortWatcher(cfg ManagerConfig, v *voting, silent func(id string) bool) ownport.Watcher {
	managers := cfg.Peer.NodesBy(func(id string) (string, error) {
		for _, s := range v.raft.GetConfiguration().Configuration().Servers {
			if string(s.ID) == id {
				return string(s.Address), nil
			}
		}
		return "", fmt.Errorf("node %s is no longer a manager", id)
	})
	return ownport.Watcher{Config: ownport.Config{
		Silent: silent, Log: cfg.Log,
		Voters: func() (ids []string) {
			for _, s := range v.guard.Others() {
				ids = append(ids, string(s.ID))
			}
			return ids
		},
		Knock: func(ctx context.Context, id string) (bool, error) {
			return peer.Knock(ctx, managers, id, netip.AddrPortFrom(cfg.Node.Addr, uint16(cfg.Node.ControlPort)))
		},
		HandOver: v.handOver,
	}}
}
