package peer

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

func TestSecretsAreOfOneConnection(t *testing.T) {
	root, a, b := newRoot(t, testCluster, nil), spec.NewID(), spec.NewID()
	s := serve(t, Config{Credentials: certified(t, root, Subject{ID: a, Role: spec.RoleWorker})})
	client := New(Config{Credentials: certified(t, root, Subject{ID: b, Role: spec.RoleWorker})})
	t.Cleanup(client.Close)
	seen := map[string]bool{}
	for range 2 {
		dialed, err := client.Dial(t.Context(), s.addr, ProtoESP, IsNode(a))
		if err != nil {
			t.Fatal(err)
		}
		accepted, _ := (<-s.ForESP()).(*Conn)
		for _, label := range []string{"one way", "the other"} {
			here, err := dialed.Secret(label, 24)
			there, _ := accepted.Secret(label, 24)
			if err != nil || !bytes.Equal(here, there) || seen[string(here)] {
				t.Errorf("%s: the ends have %x and %x, after %d others: %v", label, here, there, len(seen), err)
			}
			seen[string(here)] = true
		}
		if got := accepted.Caller().ID; got != b {
			t.Errorf("the caller is %s, want %s", got, b)
		}
	}
}

func TestOnlyMembersGetSecrets(t *testing.T) {
	root, a, removed := newRoot(t, testCluster, nil), spec.NewID(), spec.NewID()
	nodes := &list{}
	nodes.set(5, map[string]string{a: spec.RoleWorker})
	s := serve(t, Config{Credentials: certified(t, root, Subject{ID: a, Role: spec.RoleWorker}), Standing: nodes.standing})
	for name, creds := range map[string]*Credentials{
		"a removed node":            certified(t, root, Subject{ID: removed, Role: spec.RoleWorker}),
		"a node of another cluster": certified(t, newRoot(t, testCluster, nil), Subject{ID: a, Role: spec.RoleWorker}, root),
	} {
		c, err := New(Config{Credentials: creds}).Dial(t.Context(), s.addr, ProtoESP, IsNode(a))
		if err == nil {
			_ = c.SetReadDeadline(time.Now().Add(10 * time.Second))
			_, err = io.ReadAll(c)
			_ = c.Close()
		}
		if !IsRefusal(err) {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}
}
