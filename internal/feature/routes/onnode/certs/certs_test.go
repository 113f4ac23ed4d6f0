package certs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/model/managerfiles"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

type (
	answer = shoalv1.ProxyCertificatesResponse
	host   = shoalv1.ProxyCertificatesResponse_Host
)

// node is the agent around a Keeper, and its leader.
type node struct {
	Managers
	data, run string
	assigned  atomic.Pointer[assignment.Assignment]
	answers   chan *answer
	since     atomic.Uint64 // of the last call
	calls     atomic.Int32
	down      atomic.Bool
}

func newNode(t *testing.T) *node {
	n := &node{data: t.TempDir(), run: t.TempDir(), answers: make(chan *answer)}
	n.assign()
	return n
}

func (n *node) assign(constraints ...string) {
	n.assigned.Store(&assignment.Assignment{Assignment: dataplane.Assignment{
		Index: 1, Proxy: spec.Proxy{Constraints: constraints},
		Nodes:    []spec.Node{{ID: "self", Name: "self", Level: levels.Current}},
		Services: []spec.Service{{Spec: spec.ServiceSpec{Routes: []spec.Route{{Host: "a"}}}}},
	}})
}

func (n *node) ProxyCertificates(ctx context.Context, req *shoalv1.ProxyCertificatesRequest) (*answer, error) {
	n.calls.Add(1)
	n.since.Store(req.Since)
	select {
	case a := <-n.answers:
		return a, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (n *node) ProxyChallenges(context.Context, *shoalv1.ProxyChallengesRequest) (*shoalv1.ProxyChallengesResponse, error) {
	if n.calls.Add(1); n.down.Load() {
		return nil, errors.New("no leader")
	}
	return &shoalv1.ProxyChallengesResponse{
		Challenges: []*shoalv1.ProxyChallengesResponse_Challenge{{Host: "a.test", Token: "token", KeyAuthorization: "yes"}},
	}, nil
}

func (n *node) keeper(t *testing.T) *Keeper {
	return New(Config{
		Node: "self", Managers: n, Assignment: n.assigned.Load, Dir: func() string { return Dir(n.data, n.run) },
		Replaced: func() <-chan struct{} { return nil }, Serving: func() bool { return true }, Changed: func() {},
		Log: slog.New(slog.DiscardHandler),
		Saved: func(err error) {
			if err != nil {
				t.Error(err)
			}
		},
	})
}

// send gives the Keeper an answer with a text as each host's chain and key.
func (n *node) send(index uint64, all bool, versions map[string]string) {
	a := &answer{Index: index, All: all}
	for name, v := range versions {
		a.Hosts = append(a.Hosts, &host{Name: name, Chain: []byte(v), Key: []byte(v)})
	}
	n.answers <- a
	synctest.Wait()
}

func held(k *Keeper) (text string) {
	for _, c := range k.Current() {
		text += fmt.Sprintf("%s=%s ", c.Hosts[0], c.Key)
	}
	return text
}

func TestFollowsChangesAndOutlastsAReboot(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newNode(t)
		k := n.keeper(t)
		if k.Current() != nil {
			t.Error("the certificates count as known before an answer")
		}
		go k.Run(t.Context())
		want := func(text string) {
			t.Helper()
			if rebooted := n.keeper(t); held(k) != text || held(rebooted) != text {
				t.Errorf("it has %q, and after a reboot %q; want %q", held(k), held(rebooted), text)
			}
		}
		n.send(5, true, map[string]string{"a": "1", "b": "1", "c": "1"})
		n.send(6, false, map[string]string{"a": "2", "b": ""})
		want("a=2 c=1 ")
		before := k.Current()
		if n.send(7, true, map[string]string{"a": "2", "c": "1"}); &k.Current()[0] != &before[0] || n.since.Load() != 7 {
			t.Errorf("an answer without news changed the list, or the next call is since %d", n.since.Load())
		}
		n.send(8, true, map[string]string{"c": "1", "d": "1"})
		want("c=1 d=1 ")

		if err := os.WriteFile(filepath.Join(below(n.data), fileOf("c")), []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := held(n.keeper(t)); got != "d=1 " {
			t.Errorf("with a damaged file it has %q", got)
		}

		n.assign("node.name==other")
		k.Wake()
		synctest.Wait()
		want("")
		if _, err := os.Stat(below(n.data)); err == nil {
			t.Error("a node without the proxy keeps its directory")
		}
	})
}

func TestAutolockKeepsKeysOffTheDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newNode(t)
		go n.keeper(t).Run(t.Context())
		n.send(5, true, map[string]string{"a": "1"})
		if err := os.WriteFile(managerfiles.Lock(n.data), nil, 0o600); err != nil { // it is promoted
			t.Fatal(err)
		}
		n.send(6, false, nil)
		if _, err := os.Stat(below(n.data)); err == nil || held(n.keeper(t)) != "a=1 " {
			t.Errorf("the keys stay on disk (%v), or the next agent has %q", err, held(n.keeper(t)))
		}
	})
}

func TestAsksNothingWithoutRoutes(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newNode(t)
		n.assigned.Load().Services = nil
		go n.keeper(t).Run(t.Context())
		if synctest.Wait(); n.calls.Load() > 0 {
			t.Errorf("%d calls", n.calls.Load())
		}
	})
}

func TestRequestsForChallengesShareCalls(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newNode(t)
		k := n.keeper(t)
		var requests sync.WaitGroup
		for i := range 1000 {
			requests.Go(func() {
				if text, ok := k.Answer(t.Context(), "a.test", fmt.Sprint(i)); ok {
					t.Errorf("an unknown token gets %q", text)
				}
			})
		}
		requests.Wait()
		if n.calls.Load() > 10 {
			t.Errorf("%d calls", n.calls.Load())
		}
		n.down.Store(true)
		if text, _ := k.Answer(t.Context(), "A.test.", "token"); text != "yes" {
			t.Errorf("while the leader is replaced, a known challenge gets %q", text)
		}
		if _, ok := k.Answer(t.Context(), "b.test", "token"); ok {
			t.Error("another host gets the answer")
		}
	})
}
