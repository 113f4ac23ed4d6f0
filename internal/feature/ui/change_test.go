package ui

import (
	"encoding/json"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// TestChange checks that a plan changes nothing, that only the planned change is made, and by whom.
func TestChange(t *testing.T) {
	f, s, b := serve(t)
	f.services = []*shoalv1.Service{service("web", 3, 3)}
	f.nodes = []*shoalv1.NodeInfo{{Id: "n1", Name: "node1", Status: spec.NodeReady, Availability: spec.AvailabilityActive}}
	f.tasks = []*shoalv1.Task{task("t1", "web", 1, "n1", spec.TaskRunning)}
	b.signIn(`{"token":"` + derive(f.secret, ReadOnly) + `"}`)
	b.want(403, "read-only", "POST", "/api/plan", `{"action":"scale","id":"web","replicas":5}`)
	b.want(403, "read-only", "POST", "/api/apply", `{"action":"scale","id":"web","replicas":5,"version":7}`)
	b.signIn(`{"code":"` + s.Code() + `"}`)
	b.want(200, "2 replicas start", "POST", "/api/plan", `{"action":"scale","id":"web","replicas":5}`)
	b.want(409, "somebody else", "POST", "/api/apply", `{"action":"scale","id":"web","replicas":5,"version":6}`)
	b.want(400, "0 to 10000", "POST", "/api/plan", `{"action":"scale","id":"web","replicas":-1}`)
	b.want(400, "no previous version", "POST", "/api/plan", `{"action":"rollback","id":"web"}`)
	b.want(400, "no change", "POST", "/api/plan", `{"action":"remove","id":"web"}`)
	if len(f.updates)+len(f.drained) > 0 {
		t.Fatalf("changes were made: %v %v", f.updates, f.drained)
	}
	b.want(200, "", "POST", "/api/apply", `{"action":"scale","id":"web","replicas":5,"version":7}`)
	b.want(200, "", "POST", "/api/apply", `{"action":"restart","id":"web","version":7}`)
	var p plan
	if err := json.Unmarshal([]byte(b.want(200, "no other node can take them: web.1", "POST", "/api/plan", `{"action":"drain","id":"n1"}`)), &p); err != nil || !strings.Contains(p.Command, "drain node1") {
		t.Errorf("plan %+v: %v", p, err)
	}
	b.want(200, "", "POST", "/api/apply", `{"action":"drain","id":"n1"}`)
	if len(f.updates) != 2 || f.updates[0].GetReplicas() != 5 || f.updates[0].Version != 7 || f.updates[1].Spec.ForceUpdate != 1 || len(f.drained) != 1 || f.drained[0].GetAvailability() != spec.AvailabilityDrain {
		t.Errorf("changes %v %v", f.updates, f.drained)
	}
}
