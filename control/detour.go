package control

import (
	"context"
	"net/http"
	"net/netip"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/control/internal/ownport"
	"github.com/shoalnet/shoal/control/internal/relay"
	"github.com/shoalnet/shoal/peer"
)

// This file has what a node does when it reaches some managers, but not the leader.

// withRelays returns a request whose connection to the leader may pass another manager.
func (f *Forwarder) withRelays(r *http.Request) *http.Request {
	d := relay.Dialer{Direct: peer.DialTCP, Leads: f.takesForLeader, Managers: f.cfg.Managers, Do: f.do}
	return r.WithContext(peer.WithDialer(r.Context(), d.Dial))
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
	addrs := map[string]string{} // by ID; the watcher asks for the voters before it knocks
	return ownport.Watcher{Config: ownport.Config{
		Silent: silent, Log: cfg.Log,
		Voters: func() (ids []string) {
			clear(addrs)
			for _, s := range v.raft.GetConfiguration().Configuration().Servers {
				if id := string(s.ID); s.Suffrage == raft.Voter && id != cfg.Node.ID {
					ids, addrs[id] = append(ids, id), string(s.Address)
				}
			}
			return ids
		},
		Knock: func(ctx context.Context, id string) (bool, error) {
			addr := addrs[id]
			c := cfg.Peer.NodesBy(func(string) (string, error) { return addr, nil })
			defer c.CloseIdleConnections()
			return peer.Knock(ctx, c, id, netip.AddrPortFrom(cfg.Node.Addr, uint16(cfg.Node.ControlPort)))
		},
		HandOver: func() error { return v.guard.Await(context.Background(), v.raft.LeadershipTransfer()) },
	}}
}
