package ui

import (
	"context"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/spec"
)

// volumeProblems has the managers' warnings about volumes, by the name of their service, or by "".
type volumeProblems map[string][]problem

// readVolumes returns what the managers warn of. A replica that waits is left to waitingForData.
func readVolumes(ctx context.Context, c *client.Client) (volumeProblems, error) {
	known, err := c.Volumes(ctx, &shoalv1.ListVolumesRequest{})
	out := volumeProblems{}
	for _, w := range known.GetWarnings() {
		p := problem{Level: levelWarn, Text: sentence(w.Message), Hint: w.Hint, rank: rankService}
		switch w.Kind {
		case spec.VolumeWaits:
			continue
		case spec.VolumeDiverged:
			p.Title = "Service " + w.Service + " runs without its newer data"
		case spec.VolumeUnused:
			p.Title = "Volume " + w.Volume + " has a second copy"
		case spec.VolumeFailsOver:
			p.Title = "Service " + w.Service + " would fail over without its data"
		case spec.VolumeStays:
			p.Title = "Service " + w.Service + " can't leave its node"
		default:
			p.Title = "Volume " + w.Volume + " needs attention"
		}
		out[w.Service] = append(out[w.Service], p)
	}
	return out, err
}

// all returns every problem, with the ID of its service.
func (v volumeProblems) all(serviceIDs map[string]string) (out []problem) {
	for name, problems := range v {
		for _, p := range problems {
			p.Service = serviceIDs[name]
			out = append(out, p)
		}
	}
	return out
}

// waitingForData reports a replica that the node with its volume can't take.
func (d diagnosis) waitingForData() *problem {
	for _, t := range d.tasks {
		if cause, choices, ok := client.WaitsForData(t.GetStatus().GetMessage()); ok && wanted(t) {
			return &problem{Title: "Service " + d.name + " waits for its data", Text: sentence("replica " + shortName(t) + " " + cause), Hint: choices}
		}
	}
	return nil
}

// drainVolumes adds what a drain does to replicas with volumes, and returns the other tasks.
func (p *plan) drainVolumes(tasks []*shoalv1.Task, drain *shoalv1.ListVolumesResponse) []*shoalv1.Task {
	for _, r := range drain.GetDrained() {
		if r.Outcome == spec.DrainMoves {
			p.Lines = append(p.Lines, sentence(r.Message+", and stops for the last changes"))
		} else {
			p.Warnings = append(p.Warnings, sentence(r.Message))
		}
		tasks = slices.DeleteFunc(tasks, func(t *shoalv1.Task) bool { return t.Id == r.Task && !client.LeavesFiles(t, drain) })
	}
	return tasks
}
