package usage

import "testing"

func TestFlowsAreOfServicesNotOfTasks(t *testing.T) {
	var f flowSums
	rx := func(task, label string, n float64) taskFlow {
		return taskFlow{task, label, flow{rxBytes: n, now: 1}}
	}
	for i, step := range []struct {
		tasks []taskFlow
		want  map[string]float64
	}{
		{[]taskFlow{rx("a", "web", 10), rx("b", "web", 5), rx("c", noService, 1)}, map[string]float64{"web": 15, noService: 1}},
		{[]taskFlow{rx("a", "web", 12), rx("b", "web", 5), rx("c", noService, 1)}, map[string]float64{"web": 17, noService: 1}},
		{[]taskFlow{rx("b", "web", 6), rx("d", "web", 3)}, map[string]float64{"web": 21}}, // a was replaced by d: what it had stays
		{[]taskFlow{rx("b", "web", 2), rx("d", "web", 3)}, map[string]float64{"web": 23}}, // b has a new namespace
		{nil, map[string]float64{}},
		{[]taskFlow{rx("e", "web", 4)}, map[string]float64{"web": 4}},
	} {
		got := f.add(step.tasks)
		if len(got) != len(step.want) {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
		for label, want := range step.want {
			if got[label].rxBytes != want {
				t.Errorf("step %d: %s has %v, want %v", i, label, got[label].rxBytes, want)
			}
		}
		if i < 2 && got["web"].now != 2 {
			t.Errorf("step %d: %v connections, want 2", i, got["web"].now)
		}
	}
}
