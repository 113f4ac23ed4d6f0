package problems

import (
	"context"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/spec"
)

// Volumes has the managers' warnings about volumes, by the name of their service, or by "".
type Volumes map[string][]Problem

// ReadVolumes returns what the managers warn of. A replica that waits is left to waitingForData.
func ReadVolumes(ctx context.Context, c *client.Client) (Volumes, error) {
	known, err := c.Volumes(ctx, &shoalv1.ListVolumesRequest{})
	out := Volumes{}
	for _, w := range known.GetWarnings() {
		p := Problem{Level: LevelWarn, Text: prose.Sentence(w.Message), Hint: w.Hint, rank: rankService}
		switch w.Kind {
		case spec.VolumeWaits:
			continue
		case spec.VolumeDiverged:
			p.Title = "Service " + w.Service + " runs without its newer data"
		case spec.VolumeUnused:
			p.Title = "Volume " + w.Volume + " has a second copy"
		case spec.VolumeStays:
			p.Title = "Service " + w.Service + " can't leave its node"
		case spec.VolumeLost:
			p.Title = "The data of volume " + w.Volume + " is missing"
		case spec.VolumeReader:
			p.Title = "Service " + w.Service + " reads another copy of its volume"
		case spec.VolumeMajority:
			p.Title = "One node has the majority of service " + w.Service
		case spec.VolumeStandby:
			p.Title = "The standby of volume " + w.Volume + " needs attention"
		case spec.VolumeBackup:
			p.Title, p.Kind = "The backup of "+spec.BackupSubject(w.Volume)+" has failed", KindJob
		default:
			p.Title = "Volume " + w.Volume + " needs attention"
		}
		out[w.Service] = append(out[w.Service], p)
	}
	return out, err
}

// All returns every problem, with the ID of its service.
func (v Volumes) All(serviceIDs map[string]string) (out []Problem) {
	for name, problems := range v {
		for _, p := range problems {
			p.Service = serviceIDs[name]
			out = append(out, p)
		}
	}
	return out
}

// waitingForData reports a replica that the node with its volume can't take.
func (d diagnosis) waitingForData() *Problem {
	for _, t := range d.tasks {
		if why := causeof.Task(t); why.Code == cause.WaitsForData && Wanted(t) {
			return &Problem{Title: "Service " + d.name + " waits for its data", Text: prose.Sentence("replica " + ShortName(t) + " " + cause.Headline(why)), Hint: why.Arg(cause.Choices),
				Kind: KindPlace}
		}
	}
	return nil
}
