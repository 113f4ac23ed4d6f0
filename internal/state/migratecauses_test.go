package state

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// TestMigrationGivesMessagesTheirCauses: viewers get only the public part of a cause, and never a check's output.
func TestMigrationGivesMessagesTheirCauses(t *testing.T) {
	for message, want := range map[string]struct{ code, public string }{
		"unhealthy: exit status 1: password hunter2":                  {cause.Unhealthy, "unhealthy: exit status 1"},
		"unhealthy: exit status 1: no image hunter2; restart 2 in 4s": {cause.Unhealthy, "restart 2 in 4s"},
		"not healthy yet: exit status 7: hunter2":                     {cause.NotHealthyYet, "not healthy yet"},
		"exit status 3":   {cause.Exited, "exit status 3"},
		"node n1 is down": {cause.NodeDown, "node n1 is down"},
		"waits for its data: volume pg is on n1; you can start it":     {cause.WaitsForData, "volume pg is on n1"},
		"exec /bin/hunter2: no such file or directory":                 {cause.CantStart, ""},
		"pull image db: the registry has refused the password hunter2": {cause.Other, ""},
	} {
		c := newClusterAt(t, levels.V1_1, 24)
		c.joinAll(1)
		v := c.s.services[c.service(svcSpec("web", 1)).ID]
		c.settle()
		x := v.tasks[0]
		x.Status.Message, x.Status.Cause = message, spec.Cause{}
		v.Update = &spec.UpdateStatus{Message: "update paused: unhealthy: exit status 1: hunter2"}
		v.Canary = &spec.Canary{State: spec.CanaryRolledBack, Message: v.Update.Message}
		move := &spec.VolumeMove{Phase: spec.MoveFailed, Message: v.Update.Message}
		c.s.volumes.moves = append(c.s.volumes.moves, move)

		raiseRecorded(t, c.s, levels.V1_2)
		public := cause.Text(cause.Public(x.Status.Cause))
		if x.Status.Message != message || x.Status.Cause.Code != want.code {
			t.Errorf("%q has become %q with the code %q, want %q", message, x.Status.Message, x.Status.Cause.Code, want.code)
		}
		if !strings.Contains(public, want.public) || strings.Contains(public, "hunter2") {
			t.Errorf("of %q viewers get %q, want %q", message, public, want.public)
		}
		for _, quote := range []string{v.Update.Message, v.Canary.Message, move.Message} {
			if quote != "update paused: unhealthy: exit status 1" {
				t.Errorf("a message that quotes a task has become %q", quote)
			}
		}
	}
}
