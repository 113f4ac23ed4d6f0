package state

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func scaleOnce(id, service string, replicas int) Command {
	return Command{Request: &Request{ID: id}, UpdateService: &UpdateService{Ref: service, Replicas: &replicas}}
}

func TestRequestTakesEffectOnce(t *testing.T) {
	c := newCluster(t)
	c.strict = false // a refusal is remembered
	refused := c.apply(scaleOnce("early", "web", 9))
	c.service(svcSpec("web", 1))
	first := c.must(scaleOnce("mine", "web", 2))
	c.must(scaleOnce("yours", "web", 5))
	restored, err := Restore(c.snapshot())
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []*State{c.s, restored} {
		again := s.Apply(s.index+1, scaleOnce("mine", "web", 2).Stamped(Level))
		if again.Err != nil || !sameJSON(again.Service, first.Service) {
			t.Errorf("the repetition gets %+v, and the first try got %+v", again, first)
		}
		r := s.Apply(s.index+1, scaleOnce("early", "web", 9).Stamped(Level))
		if !errors.Is(r.Err, ErrNotFound) || r.Err.Error() != refused.Err.Error() {
			t.Errorf("the repetition gets %v, and the first try got %v", r.Err, refused.Err)
		}
		if v, _ := s.Service("web"); v.Spec.Replicas != 5 {
			t.Errorf("%d replicas, want the other user's 5", v.Spec.Replicas)
		}
	}
}

func TestRequestKeepsNoSecret(t *testing.T) {
	c := newCluster(t)
	b := spec.Blob{ID: c.id("blob"), Kind: spec.KindSecret, Name: "key", Data: []byte("swordfish")}
	c.must(Command{Request: &Request{ID: "a"}, CreateBlob: &CreateBlob{Blob: b}})
	c.must(Command{RemoveBlob: &RemoveBlob{Kind: b.Kind, Ref: b.Name}})
	if bytes.Contains(c.snapshot(), []byte("c3dvcmRmaXNo")) {
		t.Error("the content outlasts the secret")
	}
}

func TestRequestsAreBounded(t *testing.T) {
	var rs Requests
	rs.remember("wait", 1, Result{Err: notYetf("it is being removed")})
	if _, ok := rs.Result("wait"); ok {
		t.Error("a refusal that passes is remembered")
	}
	const n = maxRequests + 5
	for i := 1; i <= n; i++ {
		rs.remember(fmt.Sprint(i), uint64(i), Result{Note: strings.Repeat("x", 1000)})
	}
	_, oldest := rs.Result("5")
	old, _ := rs.Result("6")
	newest, _ := rs.Result(fmt.Sprint(n))
	if oldest || !errors.Is(old.Err, ErrAnswerGone) || len(newest.Note) != 1000 || rs.bytes > maxAnswerBytes {
		t.Errorf("the oldest is kept: %t; the next has %v; %d bytes", oldest, old.Err, rs.bytes)
	}
	if rs.forget(&ForgetRequests{Through: n - 1}); len(rs.byID) != 1 || rs.Oldest() != n || rs.bytes > 1100 {
		t.Errorf("%d requests from %d on are left, with %d bytes", len(rs.byID), rs.Oldest(), rs.bytes)
	}
}
