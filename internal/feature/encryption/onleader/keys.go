package onleader

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// The keys of encrypted networks are rotated in steps. Nodes have a WireGuard device for each
// generation of keys, so that each step leaves a way for every packet:
//
//	newest + 1   every node makes a key, and announces it
//	use          once every node that is ready has everybody's new key, and answers by it: nodes send with it
//	keep         once they all do: the old keys and their devices are removed
//
// A node whose agent is down makes no new key, and the others go on with its old one. They wait
// for it before they remove theirs, for encryptionWait.

const (
	// encryptionAge is how long keys are used, as in Swarm. Sessions have keys of their own,
	// which WireGuard changes every two minutes.
	encryptionAge = 12 * time.Hour
	// encryptionWait is how long old keys are kept for nodes that are down.
	encryptionWait = time.Hour
	// encryptionRest is how long old keys are kept for packets that are on their way.
	encryptionRest = 10 * time.Second
	// handshakeWait is how old new keys are before they are used. Two nodes' first handshakes can cross and fail, and WireGuard
	// tries again after 5 s.
	handshakeWait = 7 * time.Second
	// keysInterval is how often the leader looks whether a step is due.
	keysInterval = 500 * time.Millisecond
)

// Keys rotates the keys of encrypted networks.
type Keys struct {
	h *leader.Host

	mu    sync.Mutex
	waits map[string]string // why a node can't send with the newest keys, by its ID
}

var _ interface {
	leader.Hearer
	leader.Runner
	leader.Amender
} = (*Keys)(nil)

// NewKeys returns Keys.
func NewKeys(h *leader.Host) *Keys { return &Keys{h: h, waits: map[string]string{}} }

// Hear takes from a report why its node can't send with the newest keys.
func (s *Keys) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.GetRotationWaits() == "" {
		delete(s.waits, n.ID)
		return
	}
	s.waits[n.ID] = leader.Clip(r.GetRotationWaits(), maxWait)
}

func (s *Keys) waitOf(n spec.Node) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waits[n.ID]
}

// nextEncryption returns the next step, if it can be taken now. settled reports whether a node
// follows the newest assignment. It is pure.
func nextEncryption(e spec.Encryption, nodes []spec.Node, settled func(spec.Node) bool, now time.Time) (spec.Encryption, bool) {
	if !e.On() {
		return e, false
	}
	age := now.Sub(time.UnixMilli(e.Since))
	ready, all := true, true // nodes have the newest key, and everybody's
	for _, n := range nodes {
		if !n.Encrypts || spec.InMesh(n.Addr) {
			continue
		}
		_, has := spec.ToPeerKeys(n.EncryptionKeys).Of(e.Newest)
		all = all && has
		ready = ready && (n.Status != spec.NodeReady || has && settled(n))
	}
	next := e
	switch {
	case !ready, e.Newest > e.Use && e.Use > 0 && age < handshakeWait:
		return e, false
	case e.Newest > e.Use:
		next.Use = e.Newest
	case e.Keep < e.Use:
		if age < encryptionRest || !all && age < encryptionWait {
			return e, false
		}
		next.Keep = e.Use
		return next, true // Since is the age of the keys
	case age > encryptionAge:
		next.Newest++
	default:
		return e, false
	}
	next.Since = now.UnixMilli()
	return next, true
}

// Lead takes the steps that are due.
func (s *Keys) Lead(ctx context.Context) {
	for sleep.Beat(ctx, keysInterval) {
		var was, next spec.Encryption
		var due bool
		s.h.Read(func(st *state.State) {
			if was = st.Encryption(); !was.On() {
				return
			}
			settled := func(n spec.Node) bool { return s.h.Reports.Applied(n.ID) >= st.UrgentIndex(n.ID) && s.waitOf(n) == "" }
			next, due = nextEncryption(was, st.Nodes(), settled, time.Now())
		})
		if !due {
			continue
		}
		s.h.Log.Info("rotating the keys of encrypted networks", "keep", next.Keep, "use", next.Use, "newest", next.Newest)
		if _, err := s.h.Propose(ctx, state.Command{SetEncryption: &state.SetEncryption{Was: was, Next: next}}); err != nil && ctx.Err() == nil {
			s.h.Log.Warn("can't rotate the keys of encrypted networks; retrying", "error", err)
		}
	}
}

// Amend is n with what a report says of its WireGuard, as far as the log may have that
// yet. Keys that no node would make are ignored. An agent that starts, or mends its device, reports none
// for a moment. Its keys stay then, because the other nodes would end their sessions with it.
func (s *Keys) Amend(n spec.Node, r *shoalv1.ReportRequest) spec.Node {
	had := n.EncryptionKeys
	n.EncryptionKeys = nil
	keys := api.ToEncryptionKeys(r.EncryptionKeys)
	n.Encrypts, n.EncryptsWhy = r.Encrypts, r.EncryptsWhy
	if len(keys) == 0 && r.Encrypts && !spec.InMesh(n.Addr) {
		n.EncryptionKeys = had
	} else if spec.ValidateEncryptionKeys(keys) == nil {
		n.EncryptionKeys = keys
	}
	return n
}

// RotateEncryption begins a rotation, or tells how it stands.
func (s *Keys) RotateEncryption(ctx context.Context, req *shoalv1.RotateEncryptionRequest) (*shoalv1.RotateEncryptionResponse, error) {
	var e spec.Encryption
	var nodes []spec.Node
	err := s.h.Answer(func(st *state.State) error {
		e, nodes = st.Encryption(), st.Nodes()
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(nodes, func(n spec.Node) bool { return !spec.InMesh(n.Addr) }) {
		return nil, connect.NewError(connect.CodeFailedPrecondition, errors.New("the mesh encrypts all networks, so they have "+
			"no keys to rotate: its sessions get new keys every two minutes"))
	}
	if first, repeated := leader.FirstResult(ctx); first.Err != nil {
		return nil, leader.ErrorOf(first)
	} else if !req.Look && !repeated {
		was := e
		if e.Keep < e.Newest {
			// Both generations are in use: there is no device for a third.
			return nil, connect.NewError(connect.CodeFailedPrecondition, errRotating(e))
		}
		e.Newest, e.Since = e.Newest+1, time.Now().UnixMilli()
		if _, err := s.h.Propose(ctx, state.Command{SetEncryption: &state.SetEncryption{Was: was, Next: e}}); err != nil {
			return nil, err
		}
	}
	out := &shoalv1.RotateEncryptionResponse{Encryption: api.Encryption(e)}
	for _, n := range nodes {
		if _, has := spec.ToPeerKeys(n.EncryptionKeys).Of(e.Newest); n.Encrypts && !has && !spec.InMesh(n.Addr) {
			out.Waits = append(out.Waits, n.Name)
		} else if why := s.waitOf(n); why != "" {
			out.Waits = append(out.Waits, n.Name+" ("+why+")")
		}
	}
	return out, nil
}

type errRotating spec.Encryption

func (e errRotating) Error() string {
	return "the keys of encrypted networks are being rotated already: 'shoal net rotate-keys --show' shows the progress"
}
