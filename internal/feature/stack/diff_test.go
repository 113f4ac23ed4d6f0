package stack

import (
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

func TestDifferencesShowDurations(t *testing.T) {
	changed := spec.ServiceSpec{Replicas: 2, Balance: spec.Balance{Affinity: time.Hour},
		Update: &spec.UpdateConfig{Delay: time.Second}, Task: spec.TaskSpec{StopGrace: time.Minute}}
	want := []string{"balance.affinity: - -> 1h0m0s", "replicas: - -> 2", "task.stop_grace: - -> 1m0s",
		"update.delay: - -> 1s"}
	if got := (cluster{}).differences(spec.ServiceSpec{}, changed); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
