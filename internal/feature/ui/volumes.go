package ui

import (
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/spec"
)

// drainVolumes adds what a drain does to replicas with volumes, and returns the other tasks.
func (p *plan) drainVolumes(tasks []*shoalv1.Task, drain *shoalv1.ListVolumesResponse) []*shoalv1.Task {
	for _, r := range drain.GetDrained() {
		if r.Outcome == spec.DrainMoves {
			p.Lines = append(p.Lines, prose.Sentence(r.Message+", and stops for the last changes"))
		} else {
			p.Warnings = append(p.Warnings, prose.Sentence(r.Message))
		}
		tasks = slices.DeleteFunc(tasks, func(t *shoalv1.Task) bool { return t.Id == r.Task })
	}
	return tasks
}
