package trust

import (
	"context"
	"crypto"
	"crypto/subtle"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/control/internal/nodes"
	meshleader "github.com/shoalnet/shoal/internal/feature/mesh/onleader"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// role finds out what a join token is for. All are compared, in a time that does
// not tell which was how right.
func role(t *state.Trust, secret string) (string, error) {
	hash := peer.HashSecret(secret)
	found, outdated := "", ""
	for _, role := range []string{spec.RoleManager, spec.RoleWorker} {
		if subtle.ConstantTimeCompare(hash, peer.HashSecret(t.Tokens[role].Secret)) == 1 {
			found = role
		}
		for _, old := range t.Tokens[role].Old {
			if subtle.ConstantTimeCompare(hash, old) == 1 {
				outdated = role
			}
		}
	}
	switch {
	case found != "":
		return found, nil
	case secret == "":
		return "", errors.New("no join token: 'shoal token show worker' (or manager) on a manager prints the join command")
	case outdated != "":
		return "", fmt.Errorf("the join token was rotated and is no longer valid: 'shoal token show %s' on a manager prints the current one", outdated)
	}
	return "", errors.New("the join token is wrong: 'shoal token show worker' (or manager) on a manager prints the current one")
}

// JoinNode takes a node in, and certifies it with the role of its token. Of a
// manager raft learns only once it says that it is ready.
func (s *Authority) JoinNode(ctx context.Context, req *shoalv1.JoinNodeRequest) (*shoalv1.JoinNodeResponse, error) {
	t, cluster, err := s.h.Trust()
	if err != nil {
		return nil, err
	}
	as, err := role(t, req.Token)
	if err != nil {
		denied := connect.NewError(connect.CodePermissionDenied, err)
		denied.Meta().Set(leader.WrongTokenHeader, "1")
		return nil, denied
	}
	n, err := api.ToNode(req.Node)
	if err != nil {
		return nil, leader.Invalid(err)
	}
	if n.Role != "" && n.Role != as {
		return nil, leader.Invalid(fmt.Errorf("the join token is for a %s, not for a %s: 'shoal token show %s' on a manager prints the right one", as, n.Role, n.Role))
	}
	n.Role = as
	if n, err = nodes.WithBuild(n, req.Node.GetLevel(), req.Node.GetBuild()); err != nil {
		return nil, err
	}
	if !n.Addr.IsValid() || n.ControlPort < 1 || n.ControlPort > 65535 || n.GossipPort < 1 || n.GossipPort > 65535 {
		return nil, leader.Invalid(fmt.Errorf("node %s: address %s, control port %d, gossip port %d: want an address and ports from 1 to 65535", n.Name, n.Addr, n.ControlPort, n.GossipPort))
	}
	if c := req.Cluster; c != "" && c != cluster.ID {
		return nil, connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("node %s belongs to cluster %s, this is cluster %s: run 'shoal leave --force' on it first", n.Name, c, cluster.ID))
	}
	pub, err := peer.CheckRequest(req.Csr)
	if err != nil {
		return nil, leader.Invalid(err)
	}
	if n.PublicKey, err = peer.MarshalPublic(pub); err != nil {
		return nil, leader.Invalid(err)
	}
	if err := meshleader.PlaceJoiner(ctx, &n, cluster, s.self.Addr); err != nil {
		return nil, err
	}
	if err := s.nodes.MakeRoom(n); err != nil {
		return nil, err
	}
	n.Created = time.Now().UnixMilli()
	res, err := s.h.Propose(ctx, state.Command{UpsertNode: &state.UpsertNode{Node: n}})
	if err != nil {
		return nil, err
	}
	s.monitor.Seen(res.Node.ID)
	joined, cert, err := s.certify(ctx, *res.Node, pub)
	if err != nil {
		return nil, err
	}
	resp := &shoalv1.JoinNodeResponse{Cluster: leader.ClusterInfo(cluster), Node: s.nodes.Info(joined), Certificate: cert, Trust: Info(t), Lock: lockFor(t, joined)}
	err = s.h.Answer(func(st *state.State) error {
		resp.Managers, resp.Subnets = s.managers(st), map[string]string{}
		for _, n := range st.Networks() {
			for i := 0; i < len(n.Subnets) && !n.OnLAN() && n.Node == ""; i++ {
				resp.Subnets[n.Subnets[i].String()] = n.Name
			}
		}
		if cluster.Mesh {
			for _, relay := range meshleader.Relays(st.Nodes()) {
				resp.Relays = append(resp.Relays, api.Node(relay))
			}
		}
		return nil
	})
	return resp, err
}

// managers lists them, this one first.
func (s *Authority) managers(st *state.State) []*shoalv1.NodeInfo {
	var out []*shoalv1.NodeInfo
	for _, n := range st.Nodes() {
		if n.Role != spec.RoleManager {
			continue
		}
		if info := s.nodes.Info(n); n.ID == s.self.ID {
			out = append([]*shoalv1.NodeInfo{info}, out...)
		} else {
			out = append(out, info)
		}
	}
	return out
}

// certify signs a node's key, for the role that the node has now.
func (s *Authority) certify(ctx context.Context, n spec.Node, pub crypto.PublicKey) (spec.Node, *shoalv1.Certificate, error) {
	fail := func(err error) (spec.Node, *shoalv1.Certificate, error) {
		return n, nil, connect.NewError(connect.CodeInternal, fmt.Errorf("certificate for node %s: %w", n.Name, err))
	}
	t, cluster, err := s.h.Trust()
	if err != nil {
		return n, nil, err
	}
	if err := s.mayRenew(n); err != nil {
		return n, nil, err
	}
	root, err := leader.Signer(t)
	if err != nil {
		return fail(err)
	}
	res, err := s.h.Propose(ctx, state.Command{Certify: &state.Certify{Node: n.ID, Role: n.Role, Root: root.Digest(), End: time.Now().Add(peer.CertificateLife).UnixMilli()}})
	if err != nil {
		return n, nil, err
	}
	der, err := root.Sign(pub, peer.Subject{ID: n.ID, Role: n.Role, Cluster: cluster.ID, Serial: res.Node.Version})
	if err != nil {
		return fail(err)
	}
	return *res.Node, &shoalv1.Certificate{Chain: append([][]byte{der}, root.Chain()...), Roots: leader.Roots(t)}, nil
}

// RenewCertificate certifies the caller again.
func (s *Authority) RenewCertificate(ctx context.Context, req *shoalv1.RenewCertificateRequest) (*shoalv1.RenewCertificateResponse, error) {
	n, err := s.nodes.ByID(req.Node)
	if err != nil {
		return nil, err
	}
	pub, err := peer.ParsePublic(n.PublicKey)
	if err != nil {
		return nil, connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("node %s: %w", n.Name, err))
	}
	t, _, err := s.h.Trust()
	if err != nil {
		return nil, err
	}
	_, cert, err := s.certify(ctx, n, pub.Key())
	if err != nil {
		return nil, err
	}
	return &shoalv1.RenewCertificateResponse{Certificate: cert, Lock: lockFor(t, n)}, nil
}

// lockFor is the unlock key for a manager; workers never see it.
func lockFor(t *state.Trust, n spec.Node) *shoalv1.Lock {
	if n.Role != spec.RoleManager || t.Unlock == "" {
		return nil
	}
	return &shoalv1.Lock{Key: t.Unlock, Generation: t.UnlockGeneration}
}

func checkRole(role string) error {
	if role != spec.RoleManager && role != spec.RoleWorker {
		return leader.Invalid(fmt.Errorf("role %q: use %s or %s", role, spec.RoleManager, spec.RoleWorker))
	}
	return nil
}

// ShowToken tells a role's join token.
func (s *Authority) ShowToken(_ context.Context, req *shoalv1.ShowTokenRequest) (*shoalv1.ShowTokenResponse, error) {
	if err := checkRole(req.Role); err != nil {
		return nil, err
	}
	t, _, err := s.h.Trust()
	if err != nil {
		return nil, err
	}
	resp := &shoalv1.ShowTokenResponse{Token: leader.Tokens(t, req.Role).String(), SinceMs: t.Tokens[req.Role].Since}
	err = s.h.Answer(func(st *state.State) error {
		resp.Managers = s.managers(st)
		if c, _ := st.Cluster(); c.Mesh {
			resp.Entrances = meshleader.Entrances(st.Nodes())
		}
		return nil
	})
	return resp, err
}

// RotateToken replaces a role's join token.
func (s *Authority) RotateToken(ctx context.Context, req *shoalv1.RotateTokenRequest) (*shoalv1.RotateTokenResponse, error) {
	if err := checkRole(req.Role); err != nil {
		return nil, err
	}
	t, _, err := s.h.Trust()
	if err != nil {
		return nil, err
	}
	secret := peer.NewSecret()
	token := peer.Token{Digest: leader.Tokens(t, req.Role).Digest, Secret: secret}.String()
	res, err := s.h.Propose(ctx, leader.Noting(token, state.Command{RotateToken: &state.RotateToken{Role: req.Role, Secret: secret,
		OldHash: peer.HashSecret(t.Tokens[req.Role].Secret), Now: time.Now().UnixMilli()}}))
	if err != nil {
		return nil, err
	}
	return &shoalv1.RotateTokenResponse{Token: res.Note}, nil
}
