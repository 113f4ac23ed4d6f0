package onleader

import (
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// TestEncryptionKeysChangeStepByStep: nodes send with new keys only once all of them have
// everybody's, and no key goes that somebody still sends with.
func TestEncryptionKeysChangeStepByStep(t *testing.T) {
	now := time.Now()
	e := spec.Encryption{Keep: 1, Use: 1, Newest: 1, Since: now.UnixMilli()}
	keys := func(gs ...uint64) (out []spec.EncryptionKey) {
		for _, g := range gs {
			out = append(out, spec.EncryptionKey{Generation: g, Public: append(make([]byte, 31), byte(g)), Port: 1})
		}
		return out
	}
	nodes := []spec.Node{{ID: "a", Status: spec.NodeReady, Encrypts: true, EncryptionKeys: keys(1)}, {ID: "b", Status: spec.NodeReady, Encrypts: true, EncryptionKeys: keys(1)},
		{ID: "without", Status: spec.NodeReady}, {ID: "down", Status: spec.NodeDown, Encrypts: true, EncryptionKeys: keys(1)}}
	behind := ""
	step := func(keep, use, newest uint64, goes bool) {
		t.Helper()
		next, ok := nextEncryption(e, nodes, func(n spec.Node) bool { return n.ID != behind }, now)
		if e = next; ok != goes || e.Keep != keep || e.Use != use || e.Newest != newest {
			t.Fatalf("step %t to %+v, want %t to %d %d %d", ok, e, goes, keep, use, newest)
		}
	}
	step(1, 1, 1, false)
	now = now.Add(encryptionAge + time.Second)
	step(1, 1, 2, true)
	nodes[0].EncryptionKeys = keys(1, 2)
	step(1, 1, 2, false) // b has none
	nodes[1].EncryptionKeys = keys(1, 2)
	behind = "a"
	step(1, 1, 2, false) // a doesn't know it yet
	behind = ""
	step(1, 1, 2, false) // a handshake may have to be repeated
	now = now.Add(handshakeWait + time.Second)
	step(1, 2, 2, true)
	now = now.Add(encryptionRest + time.Second)
	step(1, 2, 2, false) // the node that is down sends with the old ones
	now = now.Add(encryptionWait)
	step(2, 2, 2, true)
	step(2, 2, 2, false)
	if next, ok := nextEncryption(spec.Encryption{}, nodes, nil, now); ok {
		t.Errorf("no network is encrypted: %+v", next)
	}
}
