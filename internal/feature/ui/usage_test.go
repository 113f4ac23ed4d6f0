package ui

import (
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

func TestUsageNeedsTwoReadings(t *testing.T) {
	reading := func(all, idle, task uint64) *shoalv1.StatsResponse {
		return &shoalv1.StatsResponse{
			Machine: &shoalv1.StatsResponse_Machine{CpuNs: all, IdleNs: idle, Memory: 10, MemoryAvailable: 4},
			Tasks:   []*shoalv1.StatsResponse_Task{{Id: "t", CpuNs: &task}},
		}
	}
	u, first := &usage{Nodes: map[string]load{}, Tasks: map[string]load{}}, reading(1e9, 1e9, 1e9)
	u.add("old", nil, &shoalv1.StatsResponse{}, time.Second)
	if u.add("n", nil, first, time.Second); u.Nodes["n"].CPU != nil || u.Tasks["t"].CPU != nil || len(u.Nodes) != 1 {
		t.Errorf("after one reading: %+v", u)
	}
	u.add("n", first, reading(5e9, 4e9, 15e8), time.Second)
	if n, task := u.Nodes["n"], u.Tasks["t"]; *n.CPU != 25 || *n.Memory != 6 || *task.CPU != 50 {
		t.Errorf("node %v%% and %d bytes, task %v%%", *n.CPU, *n.Memory, *task.CPU)
	}
}
