package ui

import (
	"context"
	"testing"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

func (f *fake) ListVolumes(context.Context, *shoalv1.ListVolumesRequest) (*shoalv1.ListVolumesResponse, error) {
	return answer(f, func() *shoalv1.ListVolumesResponse { return proto.CloneOf(&f.volumes) })
}

func TestVolumesOnThePage(t *testing.T) {
	f, s, b := serve(t)
	f.do(func() {
		f.nodes = []*shoalv1.NodeInfo{node("n1"), node("n2")}
		f.services = []*shoalv1.Service{service("db", 1, 0)}
		f.tasks = []*shoalv1.Task{task("t1", "db", 1, "", spec.TaskPending)}
		explain(f.tasks[0], cause.New(cause.WaitsForData, cause.Detail, "volume pg is on n2, which is down", cause.Choices, "bring n2 back"))
		f.volumes.Tracked = true
		f.volumes.Drained = []*shoalv1.ListVolumesResponse_Drained{{Task: "t1", Outcome: spec.DrainMoves, Message: "replica db.1 moves to n2 with volume pg"}}
	})
	b.signIn(`{"code":"` + s.Code() + `"}`)
	page := b.follow()
	page.until(`"title":"Service db waits for its data","text":"0 of 1 running. Replica db.1 waits for its data: volume pg is on n2, which is down.","hint":"bring n2 back"`)
	f.do(func() {
		f.volumes.Warnings = []*shoalv1.VolumeWarning{{Kind: spec.VolumeDiverged, Service: "db", Message: "the newer data is on n2", Hint: "remove one"}}
	})
	page.until(`"title":"Service db runs without its newer data","text":"The newer data is on n2.","hint":"remove one","service":"db"`)
	b.want(200, "Replica db.1 moves to n2 with volume pg", "POST", "/api/plan", `{"action":"drain","id":"n1"}`)
}
