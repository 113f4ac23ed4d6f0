package onnode

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/spec"
)

// post keeps the notes that are sent.
type post struct{ sent [][]byte }

func (*post) SealNote(text []byte) []byte              { return text }
func (p *post) SendNote(_ netip.AddrPort, note []byte) { p.sent = append(p.sent, note) }
func (*post) OnNote(func([]byte))                      {}

func keysOf(b byte) []spec.EncryptionKey {
	return []spec.EncryptionKey{{Generation: 1, Public: bytes.Repeat([]byte{b}, spec.EncryptionKeySize), Port: 7948}}
}

func TestExchange(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	a := &assignment.Assignment{Trust: &assignment.Trust{Encryption: spec.Encryption{Use: 1, Newest: 1}}}
	notes, own, changes := &post{}, keysOf(1), 0
	nodes := map[string]*Exchange{}
	for _, id := range []string{"booted", "other"} {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		must(err)
		public, err := x509.MarshalPKIXPublicKey(key.Public())
		must(err)
		a.Nodes = append(a.Nodes, spec.Node{ID: id, PublicKey: public, EncryptionKeys: keysOf(1)})
		nodes[id] = NewExchange(ExchangeConfig{Node: id, Signer: key, Notes: notes, Changed: func() { changes++ },
			Assignment: func() *assignment.Assignment { return a }, Own: func() []spec.EncryptionKey { return own }})
	}
	booted, other := nodes["booted"], nodes["other"]
	uses := func(when string, want byte) {
		t.Helper()
		v := &spec.View{Peers: []spec.Peer{{ID: "booted", Keys: spec.ToPeerKeys(a.Nodes[0].EncryptionKeys)}}}
		if other.Apply(v); v.Peers[0].Keys != spec.ToPeerKeys(keysOf(want)) {
			t.Errorf("%s, the keys are %v, want %d", when, v.Peers[0].Keys, want)
		}
	}

	if must(booted.tell(0)); len(notes.sent) > 0 {
		t.Errorf("a node whose keys the managers list sends %s", notes.sent)
	}
	for name, c := range map[string]struct {
		signer *Exchange
		claim  claim
	}{
		"another node's signature": {other, claim{"booted", keysOf(1), keysOf(9)}},
		"an unknown node":          {booted, claim{"stranger", keysOf(1), keysOf(9)}},
		"other replaced keys":      {booted, claim{"booted", keysOf(8), keysOf(9)}},
		"an invalid key":           {booted, claim{"booted", keysOf(1), keysOf(0)}},
		"no keys":                  {booted, claim{"booted", keysOf(1), nil}},
	} {
		text, err := signClaim(c.signer.cfg.Signer, c.claim)
		must(err)
		other.read(text)
		uses("after a claim with "+name, 1)
	}
	other.read([]byte(`{"requests_from":"booted"}`))

	for boot := range byte(2) {
		own = keysOf(2 + boot)
		must(booted.tell(0))
		other.read(notes.sent[boot])
		other.read(notes.sent[boot])
		uses("after a boot", 2+boot)
	}
	if changes != 2 {
		t.Errorf("two boots caused %d changes", changes)
	}
	a.Nodes[0].EncryptionKeys = keysOf(4)
	uses("when the managers list newer keys", 4)
	other.read(notes.sent[0])
	uses("after an old note", 4)
}
