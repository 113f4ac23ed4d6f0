package play

import (
	"context"
	"encoding/json"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/feature/stack"
	"github.com/shoalnet/shoal/spec"
)

// This file checks that the plan of a deploy or a rollback is what then happens.

// dryRun returns the plan of the step's command, or nil.
func (t *turn) dryRun(ctx context.Context) (changes []stack.Change) {
	if t.Docker() || t.action != "stack deploy" && t.action != "stack rollback" {
		return nil
	}
	r := t.world.Run(ctx, world.Command{Args: append(slices.Clone(t.Words), "--dry-run", "-o", "json"), Node: t.desk(), User: t.User})
	_ = json.Unmarshal([]byte(r.Stdout), &changes) // a plan that is refused has none
	return changes
}

// checkPlan compares the plan of a command that has succeeded with the services before and after it.
func (t *turn) checkPlan() {
	if t.result.Code != 0 || t.Detached() || t.off != "" {
		return
	}
	planned := map[string]stack.Change{}
	for _, ch := range t.planned {
		if ch.Kind == "service" {
			planned[ch.Name] = ch
		}
	}
	for name, ch := range planned {
		was, is := t.before.services[name], t.now.services[name]
		t.want(name, "planned to be new", was.Service == nil, ch.Action == stack.Create)
		t.want(name, "planned to go", is.Service == nil, ch.Action == stack.Remove)
		runsOnce := spec.ServiceSpec{Mode: is.GetSpec().GetMode()}.Job()
		stays := was.Service != nil && is.Service != nil
		if stays && !runsOnce && !was.short() {
			t.want(name, "planned to replace tasks", replaced(was.tasks, is.tasks), ch.ReplacesTasks && len(is.tasks) > 0)
		}
	}
	for _, name := range t.changed() {
		if t.planned != nil && versionOf(t.before.services[name].GetSpec()) != versionOf(t.now.services[name].GetSpec()) {
			t.want(name, "planned to change", planned[name].Action != "" && planned[name].Action != stack.Keep, true)
		}
	}
}

// replaced reports whether a slot has another task than before.
func replaced(before, now []*shoalv1.Task) bool {
	return slices.ContainsFunc(now, func(t *shoalv1.Task) bool {
		inSlot := func(o *shoalv1.Task) bool { return o.GetSlot() == t.GetSlot() }
		same := func(o *shoalv1.Task) bool { return o.GetId() == t.GetId() }
		return slices.ContainsFunc(before, inSlot) && !slices.ContainsFunc(before, same)
	})
}
