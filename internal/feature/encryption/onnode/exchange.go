package onnode

import (
	"context"
	"crypto"
	"encoding/json"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

const (
	exchangeEvery  = time.Second
	notesPerRound  = 64
	signingPurpose = "wireguard keys"
)

// Notes carries messages between nodes. See gossip.Gossip.
type Notes interface {
	SealNote(text []byte) []byte
	SendNote(to netip.AddrPort, note []byte)
	OnNote(read func(text []byte))
}

// ExchangeConfig is what an Exchange needs of its node.
type ExchangeConfig struct {
	Node       string        // ID
	Signer     crypto.Signer // the key of the node's certificate
	Notes      Notes
	Assignment func() *assignment.Assignment
	Own        func() []spec.EncryptionKey // returns the public keys of the node's devices
	Changed    func()                      // is called when Apply has other keys
	Log        *slog.Logger
}

// Exchange passes public keys from node to node while the managers don't. A node has new keys after each boot, so
// its encrypted networks would otherwise need a manager to work again.
type Exchange struct {
	cfg ExchangeConfig

	mu    sync.Mutex
	heard map[string]claim // by node ID
}

// claim is a node's word that it has other keys than the managers list. It counts only while they list the replaced
// ones, so an old claim never hides what the managers have learnt since.
type claim struct {
	Node     string               `json:"node"`
	Replaced []spec.EncryptionKey `json:"replaced"`
	Keys     []spec.EncryptionKey `json:"keys"`
}

func (c claim) holdsFor(n *spec.Node) bool {
	return n != nil && spec.SameEncryptionKeys(n.EncryptionKeys, c.Replaced)
}

// signedClaim is the text of a note.
type signedClaim struct {
	Claim     []byte `json:"wireguard_keys"`
	Signature []byte `json:"signature"`
}

// NewExchange returns an Exchange that reads the notes of other nodes. It sends none before Run.
func NewExchange(cfg ExchangeConfig) *Exchange {
	x := &Exchange{cfg: cfg, heard: map[string]claim{}}
	cfg.Notes.OnNote(x.read)
	return x
}

// Run tells the other nodes of this node's keys as long as the managers list others, until ctx ends.
func (x *Exchange) Run(ctx context.Context) {
	for next := 0; sleep.Beat(ctx, exchangeEvery); next += notesPerRound {
		if err := x.tell(next); err != nil {
			x.cfg.Log.Warn("can't send this node's WireGuard keys to other nodes; they get them from the managers", "error", err)
		}
	}
}

// tell sends a claim, if the node has one, to the nodes from an index on.
func (x *Exchange) tell(first int) error {
	a := x.cfg.Assignment()
	if !a.Encryption().On() {
		return nil
	}
	self, own := a.Node(x.cfg.Node), x.cfg.Own()
	if self == nil || len(own) == 0 || spec.SameEncryptionKeys(self.EncryptionKeys, own) {
		return nil
	}
	text, err := signClaim(x.cfg.Signer, claim{Node: self.ID, Replaced: self.EncryptionKeys, Keys: own})
	if err != nil {
		return err
	}
	note := x.cfg.Notes.SealNote(text)
	for i := range min(len(a.Nodes), notesPerRound) {
		if n := a.Nodes[(first+i)%len(a.Nodes)]; n.ID != self.ID {
			x.cfg.Notes.SendNote(netip.AddrPortFrom(n.Addr, uint16(n.GossipPort)), note) //nolint:gosec // ports are validated
		}
	}
	return nil
}

func signClaim(key crypto.Signer, c claim) ([]byte, error) {
	text, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	signature, err := peer.Sign(key, signingPurpose, text)
	if err != nil {
		return nil, err
	}
	return json.Marshal(signedClaim{text, signature})
}

// read keeps a claim that its node has signed.
func (x *Exchange) read(text []byte) {
	var signed signedClaim
	var c claim
	a := x.cfg.Assignment()
	if !a.Encryption().On() || json.Unmarshal(text, &signed) != nil || json.Unmarshal(signed.Claim, &c) != nil {
		return
	}
	n := a.Node(c.Node)
	if c.Node == x.cfg.Node || !c.holdsFor(n) || len(c.Keys) == 0 || spec.ValidateEncryptionKeys(c.Keys) != nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if had, ok := x.heard[c.Node]; ok && had.holdsFor(n) && spec.SameEncryptionKeys(had.Keys, c.Keys) {
		return
	}
	if key, err := peer.ParsePublic(n.PublicKey); err == nil && key.Verify(signingPurpose, signed.Claim, signed.Signature) {
		x.heard[c.Node] = c
		x.cfg.Changed()
	}
}

// Apply gives the peers of a new View the keys that they claim.
func (x *Exchange) Apply(v *spec.View) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.heard) == 0 {
		return
	}
	a := x.cfg.Assignment()
	maps.DeleteFunc(x.heard, func(id string, c claim) bool { return a == nil || !c.holdsFor(a.Node(id)) })
	v.Peers = slices.Clone(v.Peers)
	for i, p := range v.Peers {
		if c, ok := x.heard[p.ID]; ok {
			v.Peers[i].Keys = spec.ToPeerKeys(c.Keys)
		}
	}
}
