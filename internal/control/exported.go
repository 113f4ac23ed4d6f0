package control

import (
	"net/netip"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/control/internal/trust"
	imagesleader "github.com/shoalnet/shoal/internal/feature/images/onleader"
	usersleader "github.com/shoalnet/shoal/internal/feature/users/onleader"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// This file has the exported names that only pass on to a part of the manager, or read the state.

// Signer is the root that signs.
func Signer(t *state.Trust) (*peer.Root, error) { return leader.Signer(t) }

// Tokens are the join tokens as people type them.
func Tokens(t *state.Trust, role string) peer.Token { return leader.Tokens(t, role) }

// CheckImagesAlone answers CheckImages without a leader. It returns nil unless this is the only manager and has applied
// its whole log: then no service can exist that it doesn't know. Such a manager doesn't lead while its disk is full,
// and removing images is how its disk gets room.
func (m *Manager) CheckImagesAlone(req *shoalv1.CheckImagesRequest) *shoalv1.CheckImagesResponse {
	if m.raft.AppliedIndex() < m.raft.LastIndex() {
		return nil
	}
	return m.service.CheckAlone(m.cfg.Node.ID, req)
}

// ImagePermit lets a node read an image from any other.
type ImagePermit = imagesleader.ImagePermit

// Login returns the user who has an actor's key, as far as this manager knows.
func (m *Manager) Login(a access.Actor) (u spec.User, err error) {
	m.fsm.read(func(st *state.State) { u, err = usersleader.Login(st, a) })
	return u, err
}

// Authority returns the root that signs, as this manager knows it.
func (m *Manager) Authority() (root *peer.Root, err error) {
	m.fsm.read(func(st *state.State) { root, err = leader.Signer(st.Trust()) })
	return root, err
}

// Whereabouts returns the managers' addresses and the digests of the cluster's roots, as this manager knows them.
func (m *Manager) Whereabouts() (managers, roots []string) {
	m.fsm.read(func(st *state.State) { managers, roots = usersleader.Whereabouts(st) })
	return managers, roots
}

// OuterAddrs returns the addresses at which the docker commands of users reach the managers through a NAT.
func (m *Manager) OuterAddrs() []netip.Addr {
	var users []spec.User
	m.fsm.read(func(st *state.State) { users = st.Users() })
	return usersleader.OuterAddrs(users)
}

// NewTrust makes the authority of a new cluster.
func NewTrust(cluster string) (*state.Trust, *peer.Root, error) { return trust.Create(cluster) }

// TrustInfo is what of it every node must know: no key of a root, no token.
func TrustInfo(t *state.Trust) *shoalv1.Trust { return trust.Info(t) }

// Trust returns the cluster's authority and tokens, as far as this manager has them.
func (m *Manager) Trust() (t *state.Trust) {
	m.fsm.read(func(st *state.State) { t = st.Trust() })
	return t
}

// LoginChanged returns a channel that is closed when a user or the leader changes, or when the manager stops. Call it
// before [Manager.Login] and [Manager.Leader]. running is false once the manager has stopped.
func (m *Manager) LoginChanged() (changed <-chan struct{}, running bool) {
	n := &m.fsm.logins
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed, !n.stopped
}

// UnlockKey is the cluster's, as far as this manager has it; "" without one.
func (m *Manager) UnlockKey() (key string, generation uint64) {
	m.fsm.read(func(st *state.State) { key, generation = st.UnlockKey() })
	return key, generation
}

// IsVoter tells whether this manager has a vote in raft's configuration.
func (m *Manager) IsVoter() bool { return m.voting.votes(m.cfg.Node.ID) }

// Counted tells whether a node has a vote in raft's configuration to stay, as this leader
// knows it: raft has a configuration from when it is proposed, and a leader that ends
// before a majority has it may take the node's vote along.
func (m *Manager) Counted(id string) bool { return m.voting.Counted(id) }
