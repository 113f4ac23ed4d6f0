package mover

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/internal/state"
)

func TestReportOfANameThatIsNoUTF8(t *testing.T) {
	j := &job{step: &shoalv1.SyncVolumesRequest_Step{}}
	New(Config{Store: &volume.Store{}}).report(j, state.StepFailed, errors.New("caf\xe9: no room"))
	if _, err := proto.Marshal(j.step); err != nil || j.step.Message != `caf\xe9: no room` {
		t.Errorf("the message is %q: %v", j.step.Message, err)
	}
}
