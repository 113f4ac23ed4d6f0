package play

import (
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/integration/internal/days/plan"
)

// checkBudget checks how many healthy replicas were left each time that Shoal stopped one (promise 5).
func (t *turn) checkBudget() {
	if t.action == "powercut" || t.ended != nil {
		return // replicas that were replaced meanwhile stop in any case
	}
	for _, m := range t.now.stops {
		was, is := t.before.services[m.service], t.now.services[m.service]
		if !t.now.anyNode(func(node string) bool { return t.now.allows(node, is) }) {
			continue // the user has left the replicas no place
		}
		if v := is.volume(1); v != "" && is.role() != plan.Member && is.replicas() > 1 &&
			(t.before.data[v].node != t.now.data[v].node || t.action == "volume move") {
			continue // a move stops all replicas that share the volume
		}
		left := len(where(m.others, func(p program) bool { return p.healthy && p.service == m.service }))
		if least := min(was.replicas(), is.replicas()) - max(was.budget(), is.budget()); left < least {
			draining := slices.ContainsFunc([]*state{t.before, t.now}, func(s *state) bool { return s.nodes[m.node].GetAvailability() == "drain" })
			why := facts{"was-short": was.short(), "drain": draining, "stop-first": is.budget() > 0, "scaled": was.replicas() != is.replicas()}
			t.report("5/too-few", m.service, why, "stopping %s left %d healthy, and the settings allow no fewer than %d", m.program, left, least)
		}
	}
}

// checkUndisturbed checks that no replica stops for a change of routes, addresses, encryption or the cluster's settings,
// or for an image that doesn't exist.
func (t *turn) checkUndisturbed() {
	noun, _, _ := strings.Cut(t.action, " ")
	harmless := slices.Contains([]string{"net", "address", "route", "cluster"}, noun) || t.Flag("route-add")+t.Flag("route-rm") != ""
	// A replica of a drained node leaves in any case.
	mistyped := strings.HasSuffix(t.Flag("image"), ":no-such") && !t.before.anyNode(func(node string) bool { return !t.before.usable(node) })
	if !harmless && !mistyped || len(t.before.moves) > 0 {
		return
	}
	for _, m := range t.now.stops {
		// A single writer stops if the managers are slow to come back.
		if was := t.before.services[m.service]; was.GetStale() == 0 && len(was.pending()) == 0 && !was.GetSpec().GetTask().GetSingleWriter() {
			t.report("5/disturbed", m.service, nil, "%s was stopped", m.program)
		}
	}
}

// budget returns how many replicas the settings of updates and rollbacks allow to be missing.
func (v service) budget() (most int) {
	alwaysStopsFirst := v.role() != plan.Stateless || v.GetStable() || v.GetSpec().GetTask().GetSingleWriter()
	for _, c := range []*shoalv1.UpdateConfig{v.GetSpec().GetUpdate(), v.GetSpec().GetRollback()} {
		if c.GetOrder() == "stop-first" || alwaysStopsFirst {
			most = max(most, 1, int(c.GetParallelism()))
		}
	}
	return most
}
