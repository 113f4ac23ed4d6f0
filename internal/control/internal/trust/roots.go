package trust

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Create makes the authority of a new cluster.
func Create(cluster string) (*state.Trust, *peer.Root, error) {
	root, err := peer.NewRoot(cluster, nil)
	if err != nil {
		return nil, nil, err
	}
	r, err := rootState(root)
	if err != nil {
		return nil, nil, err
	}
	t := &state.Trust{Roots: []state.Root{r}, Tokens: map[string]state.JoinToken{}}
	for _, role := range []string{spec.RoleManager, spec.RoleWorker} {
		t.Tokens[role] = state.JoinToken{Secret: peer.NewSecret(), Since: r.Created}
	}
	for i := range 2 { // current and next: there is none before
		k := make([]byte, 32)
		_, _ = rand.Read(k) // never fails
		t.Gossip = append(t.Gossip, state.GossipKey{Generation: uint64(i + 1), Key: k, Primary: i == 0, Since: r.Created})
	}
	return t, root, nil
}

func rootState(r *peer.Root) (state.Root, error) {
	key, err := r.MarshalKey()
	if err != nil {
		return state.Root{}, fmt.Errorf("root key: %w", err)
	}
	out := state.Root{Cert: r.Cert.Raw, Key: key, Digest: r.Digest(), Created: time.Now().UnixMilli()}
	if r.Cross != nil {
		out.Cross = r.Cross.Raw
	}
	return out, nil
}

// Info is what of it every node must know: no key of a root, no token.
func Info(t *state.Trust) *shoalv1.Trust {
	if t == nil {
		return nil
	}
	out := &shoalv1.Trust{Roots: leader.Roots(t), Signs: t.Roots[len(t.Roots)-1].Digest}
	for _, k := range t.Gossip {
		out.GossipKeys = append(out.GossipKeys, &shoalv1.GossipKey{Generation: k.Generation, Key: k.Key, Primary: k.Primary})
	}
	if t.Encryption.On() || t.Encryption.Planned {
		out.Encryption = api.Encryption(t.Encryption)
	}
	return out
}

// progress tells which nodes don't show a certificate by the root that signs:
// those that are still to get one, and those that are down. What they were given
// does not count: the answer may have been lost, and then a node could never ask
// again once the root of what it has is gone.
func (s *Authority) progress(t *state.Trust, nodes []spec.Node) (waiting, lost []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	signs := t.Roots[len(t.Roots)-1].Digest
	for _, n := range nodes {
		switch {
		case n.CertRoot == signs && s.shows[n.ID] == signs:
		case n.Status == spec.NodeDown:
			lost = append(lost, n.Name)
		default:
			waiting = append(waiting, n.Name)
		}
	}
	return waiting, lost
}

// ShowCA tells of the roots.
func (s *Authority) ShowCA(context.Context, *shoalv1.ShowCARequest) (*shoalv1.ShowCAResponse, error) {
	t, cluster, err := s.h.Trust()
	if err != nil {
		return nil, err
	}
	resp := &shoalv1.ShowCAResponse{Cluster: cluster.ID}
	info := func(r state.Root) (*shoalv1.ShowCAResponse_Root, error) {
		p, err := peer.ParseRoot(r.Cert, nil, nil)
		if err != nil {
			return nil, connect.NewError(connect.CodeInternal, err)
		}
		return &shoalv1.ShowCAResponse_Root{Certificate: r.Cert, Digest: r.Digest, CreatedMs: r.Created, EndMs: p.Cert.NotAfter.UnixMilli()}, nil
	}
	if resp.Root, err = info(t.Roots[len(t.Roots)-1]); err != nil {
		return nil, err
	}
	if len(t.Roots) > 1 {
		if resp.Old, err = info(t.Roots[0]); err != nil {
			return nil, err
		}
		err = s.h.Answer(func(st *state.State) error {
			resp.Waiting, resp.Lost = s.progress(t, st.Nodes())
			return nil
		})
	}
	return resp, err
}

// RotateCA makes another root; nodes move to it by themselves.
func (s *Authority) RotateCA(ctx context.Context, _ *shoalv1.RotateCARequest) (*shoalv1.RotateCAResponse, error) {
	t, cluster, err := s.h.Trust()
	if err != nil {
		return nil, err
	}
	old, err := leader.Signer(t)
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	root, err := peer.NewRoot(cluster.ID, old)
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	r, err := rootState(root)
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	res, err := s.h.Propose(ctx, leader.Noting(r.Digest, state.Command{RotateRoot: &state.RotateRoot{Root: r}}))
	if err != nil {
		return nil, err
	}
	return &shoalv1.RotateCAResponse{Digest: res.Note}, nil
}

// rootsInterval is how often it is looked whether all nodes have moved.
const rootsInterval = time.Second

// keepRoots drops a root once all nodes that live have a certificate by the next.
func (s *Authority) keepRoots(ctx context.Context) {
	for {
		sleep.Beat(ctx, rootsInterval)
		if ctx.Err() != nil {
			return
		}
		old := ""
		s.h.Read(func(st *state.State) {
			t := st.Trust()
			if t == nil || len(t.Roots) < 2 {
				return
			}
			if waiting, _ := s.progress(t, st.Nodes()); len(waiting) == 0 {
				old = t.Roots[0].Digest
			}
		})
		if old == "" {
			continue
		}
		s.h.Log.Info("CA rotation complete; the old CA is no longer trusted", "old", old)
		if _, err := s.h.Propose(ctx, state.Command{DropRoot: &state.DropRoot{Digest: old}}); err != nil && ctx.Err() == nil {
			s.h.Log.Warn("can't remove the old CA; retrying", "error", err)
		}
	}
}
