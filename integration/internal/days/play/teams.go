package play

import (
	"context"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/world"
)

// This file checks that users keep to their own stacks (promise 6).

// reads are the actions that all users may do to all objects.
var reads = []string{"svc inspect", "svc ps", "stack ps", "stack history", "inspect", "config inspect", "doctor", "events", "audit"}

// trespasses reports whether the step's user must be refused.
func (t *turn) trespasses() bool {
	if t.User == "" || slices.Contains(reads, t.action) || t.action == "volume prune" || t.action == "net prune" {
		return false
	}
	line := strings.Join(t.Words, " ")
	for grant := range t.grants {
		if volume, ok := strings.CutPrefix(grant, t.User+" volume="); ok && !strings.HasPrefix(t.action, "volume ") {
			line = strings.ReplaceAll(line, volume, "")
		}
	}
	noun, _, _ := strings.Cut(t.action, " ")
	return slices.Contains([]string{"node", "address", "cluster"}, noun) || t.action == "route config" ||
		slices.ContainsFunc(plan.Teams, func(team string) bool { return team != t.User && strings.Contains(line, team) })
}

func (t *turn) checkTeams() {
	if t.User == "" {
		return
	}
	// A removal succeeds for a stack that doesn't exist. Only a node that runs can refuse its tasks' output.
	unasked := t.action == "stack rm" || t.action == "svc logs" && t.result.Stdout == "" && t.now.off != ""
	if t.trespasses() && t.result.Code == 0 && !unasked {
		t.report("6/not-refused", t.User, nil, "%s", t.Step)
	}
	for _, name := range t.changed() {
		if plan.Owner(name) != t.User {
			t.report("6/service-changed", name, nil, "by %s", t.User)
		}
	}
	if has, limit := t.now.replicasOf(t.User), t.quotas[t.User]; limit > 0 && has > max(limit, t.before.replicasOf(t.User)) {
		t.report("6/over-quota", t.User, nil, "%d replicas, and the quota is %d", has, limit)
	}
	// A drain goes on when a step clears its way.
	foreign := func(name, node string) bool { return plan.Owner(name) != t.User && t.before.usable(node) }
	granted := func(volume string) facts { return facts{"granted": t.grants[t.User+" volume="+volume]} }
	for c := range t.before.copies {
		if _, kept := t.now.copies[c]; !kept && foreign(c.volume, c.node) {
			t.report("6/volume-changed", c.volume, granted(c.volume), "%s has taken it from %s", t.User, c.node)
		}
	}
	for _, m := range t.now.stops {
		if v := t.before.services[m.service]; foreign(m.service, m.node) && plan.Owner(m.volume) != t.User && !v.updating() {
			t.report("6/replica-stopped", m.service, granted(m.volume), "%s has stopped %s", t.User, m.program)
		}
	}
}

// replicasOf returns the replicas that a team's services ask for.
func (s *state) replicasOf(team string) (sum int) {
	for name, v := range s.services {
		if plan.Owner(name) == team {
			sum += v.replicas()
		}
	}
	return sum
}

// checkSecrets searches the step's output for other teams' passwords. After a failed health check or a change of a
// service, the viewer looks, too.
func (t *turn) checkSecrets(ctx context.Context) {
	search := func(s plan.Step, r world.Result) {
		for _, team := range plan.Teams {
			for line := range strings.Lines(r.Stdout + r.Stderr) {
				if action, _ := s.Action(); s.User != "" && s.User != team && strings.Contains(line, plan.Password(team)) {
					t.report("6/secret-shown", team, facts{"by-" + strings.ReplaceAll(action, " ", "-"): true}, "%s: %s", s, line)
					break
				}
			}
		}
	}
	search(t.Step, t.result)
	var lines []string
	if len(t.changed()) > 0 {
		lines = append(lines, "svc ls --output=json")
	}
	if t.action == "sicken" || t.Has("--env-add=SICK=1") {
		lines = append(lines, "doctor", "ps --all --output=json", "events --since=1h --until=0s --output=json")
	}
	for _, line := range lines {
		s := plan.ParseStep("as=" + plan.Viewer + " shoal " + line)
		search(s, t.world.Run(ctx, world.Command{Args: s.Words, Node: t.desk(), User: s.User}))
	}
}
