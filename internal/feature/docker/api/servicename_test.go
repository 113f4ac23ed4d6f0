package api

import (
	"strings"
	"testing"
)

// 'docker service create' without --name leaves the name to the server.
func TestServiceWithoutAName(t *testing.T) {
	n := newManager(t)
	first, second := n.service(n.create(replicated("", 0))), n.service(n.create(replicated("", 0)))
	if a, b := first.Spec.Name, second.Spec.Name; !strings.HasPrefix(a, "svc-") || a == b {
		t.Fatalf("the services are named %q and %q", a, b)
	}
	if got := n.service(first.Spec.Name).ID; got != first.ID {
		t.Errorf("%s is service %s, want %s", first.Spec.Name, got, first.ID)
	}
}
