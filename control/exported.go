package control

import (
	"net/netip"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	imagesleader "github.com/shoalnet/shoal/internal/feature/images/onleader"
	"github.com/shoalnet/shoal/internal/feature/users/access"
	usersleader "github.com/shoalnet/shoal/internal/feature/users/onleader"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/peer"
	"github.com/shoalnet/shoal/spec"
)

// This file has the exported names whose code is in the manager's parts.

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
