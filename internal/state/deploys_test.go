package state

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// The record of 1.1 becomes two deploys, and a rollback restores what it did then.
func TestRecordBecomesAHistory(t *testing.T) {
	for name, k := range map[string]struct {
		rest func(*cluster)
		want string
	}{
		"complete": {func(c *cluster) { c.setReplicas("web", 2); c.stackService("shop", "new") }, spec.DeploySucceeded},
		"half-way": {func(*cluster) {}, spec.DeployFailed},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.strict = false
			c.stackService("shop", "db")
			c.stackService("shop", "web")
			c.must(Command{NoteDeploy: &NoteDeploy{Stack: "shop", Services: []string{"db", "web", "new"}}})
			c.setReplicas("db", 2)
			k.rest(c)
			migrateDeploys(c.s)
			c.wantWayBack(0, "1: db=1 web=1 -new")
			if got := c.s.histories.Of("shop").Last().Outcome; got != k.want || len(c.s.deploys.byStack) > 0 {
				t.Errorf("the last deploy has %s, want %s", got, k.want)
			}
		})
	}
}
