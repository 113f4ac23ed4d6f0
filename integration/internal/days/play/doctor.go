package play

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/world"
)

// doctor returns the warnings and problems of 'shoal doctor', except those about the test's own machine.
func (t *turn) doctor(ctx context.Context) (warnings []string, _ error) {
	r := t.world.Run(ctx, world.Command{Node: t.desk(), Args: []string{"shoal", "doctor", "--output=json"}})
	var out struct {
		Checks []struct{ Name, Status, Message string }
	}
	if err := json.Unmarshal([]byte(r.Stdout), &out); err != nil || len(out.Checks) == 0 {
		return nil, errors.Join(errors.New("doctor lists no checks"), err, r.Err())
	}
	for _, c := range out.Checks {
		if c.Status != "ok" && c.Name != "limits" && c.Name != "pace" {
			warnings = append(warnings, c.Name+": "+c.Message)
		}
	}
	return warnings, nil
}

func (t *turn) warns(subject string) bool {
	return slices.ContainsFunc(t.warnings, func(w string) bool { return strings.Contains(w, subject) })
}

// checkDoctor checks that doctor names what is wrong, and nothing else (promise 7).
func (t *turn) checkDoctor() {
	var wrong, doubtful []string // doctor must name the first, and may name the second
	if t.now.nodes[t.off] != nil {
		wrong = append(wrong, t.off)
	}
	if t.off != "" {
		doubtful = append(doubtful, t.off, "managers: ")
	}
	if t.worker != "" {
		doubtful = append(doubtful, "managers: ")
	}
	for name, a := range t.now.addresses {
		switch len(where(slices.Collect(maps.Keys(t.now.nodes)), func(node string) bool { return t.now.mayHold(node, a) })) {
		case 0:
			wrong = append(wrong, name)
		case 1:
			doubtful = append(doubtful, name) // no node can take over
		}
	}
	for name, v := range t.now.services {
		if len(t.serversUp(v)) < len(v.Spec.Backends) {
			wrong = append(wrong, name)
		}
		staying := slices.ContainsFunc(v.programs, func(p program) bool { return !t.now.usable(p.node) })
		if t.now.hasMajority(v) {
			wrong = append(wrong, "has the majority of service "+name)
		}
		if v.short() {
			wrong = append(wrong, name)
		} else if v.paused() || v.canary() != nil || len(v.pending()) > 0 || t.now.hopeless(v) || staying || len(v.Ports)+len(v.Spec.Routes) > 0 {
			doubtful = append(doubtful, name) // also for a published port or a route, at which no program listens
		}
	}
	for volume, away := range t.unplugged {
		if away {
			doubtful = append(doubtful, volume)
		}
	}
	seen := map[string]bool{}
	for c := range t.now.copies {
		if seen[c.volume] || t.forsaken[c.volume] {
			doubtful = append(doubtful, c.volume)
		}
		seen[c.volume] = true
	}
	for _, subject := range wrong {
		if !t.warns(subject) {
			t.report("7/silent", subject, nil, "doctor says only %q", t.warnings)
		}
	}
	for _, w := range t.warnings {
		if !slices.ContainsFunc(slices.Concat(wrong, doubtful), func(subject string) bool { return strings.Contains(w, subject) }) {
			check, text, _ := strings.Cut(w, ": ")
			t.report("7/false-alarm", check, facts{"check-" + check: true}, "%s", text)
		}
	}
}

// hasMajority reports whether most of at least three members run on one node.
func (s *state) hasMajority(v service) bool {
	return v.role() == plan.Member && v.replicas() >= 3 && slices.ContainsFunc(v.programs, func(p program) bool {
		return 2*len(where(v.programs, func(o program) bool { return o.node == p.node })) > v.replicas()
	})
}
