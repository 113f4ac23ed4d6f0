package checks

import (
	"testing"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
	"github.com/shoalnet/shoal/spec"
)

// TestVolumesLeavesOutWhatServicesHas: a replica that waits for its data is named once, also if its task and the
// managers' warning give the cause in different words.
func TestVolumesLeavesOutWhatServicesHas(t *testing.T) {
	warning := func(kind string, slot int32, message string) *shoalv1.VolumeWarning {
		return &shoalv1.VolumeWarning{Kind: kind, Service: "db", Slot: slot, Message: message}
	}
	status := &shoalv1.TaskStatus{
		State:   spec.TaskPending.String(),
		Message: spec.WaitsForData + ": n2 is drained" + spec.BeforeChoices + "activate n2",
		Cause:   api.Cause(cause.New(cause.WaitsForData, cause.Detail, "n2 is drained", cause.Choices, "activate n2")),
	}
	cluster := &doctor.Cluster{
		HasAll:   true,
		Services: []*shoalv1.Service{{Id: "s", Spec: &shoalv1.ServiceSpec{Name: "db", Replicas: 12}}},
		Tasks:    []*shoalv1.Task{{Service: "s", Slot: 1, Desired: spec.DesiredRunning, Status: status}},
		Volumes: &shoalv1.ListVolumesResponse{Tracked: true, Warnings: []*shoalv1.VolumeWarning{
			warning(spec.VolumeWaits, 1, "replica db.1 waits for its data: n2 is down"),
			warning(spec.VolumeWaits, 12, "replica db.12 waits for its data: n3 is down"),
			warning(spec.VolumeStays, 1, "replica db.1 stays with its data"),
		}},
	}
	node := &doctor.Node{Cluster: func() *doctor.Cluster { return cluster }}
	doctortest.Says(t, "services", doctortest.Run(t, node, Services), "db has 0 of 12 replicas: waits for its data")
	want := "warn replica db.12 waits for its data: n3 is down\nwarn replica db.1 stays with its data"
	if got := doctortest.Run(t, node, Volumes); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
