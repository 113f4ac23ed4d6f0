package logscmd

import (
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

func TestTail(t *testing.T) {
	for in, want := range map[string]int32{"all": 0, "-1": 0, "-7": 0, "0": -1, "1": 1, "25": 25, "99999999999": 1<<31 - 1} {
		var got tail
		if err := got.Set(in); err != nil || int32(got) != want {
			t.Errorf("--tail %s: %d, %v, want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"", "x", "1.5", "ALL", "1 2"} {
		var got tail
		if err := got.Set(in); err == nil {
			t.Errorf("--tail %q is %d", in, got)
		}
	}
}

func TestLogLine(t *testing.T) {
	task := &shoalv1.Task{Id: "abcdefabcdef", Name: "web.1.abcdefabcdef", Service: "serviceid123", Slot: 1, Node: "nodeid123456", Spec: &shoalv1.TaskSpec{Labels: map[string]string{"a": "b c", "z": "1"}}}
	m := &shoalv1.LogsResponse{AtNs: time.Date(2026, 1, 2, 3, 4, 5, 600, time.UTC).UnixNano(), Line: []byte("hello")}
	names := map[string]string{"nodeid123456": "node1"}
	for want, lf := range map[string]logFlags{
		"hello\n":                                            {},
		"2026-01-02T03:04:05.000000600Z hello\n":             {timestamps: true},
		"a=b+c,z=1 hello\n":                                  {details: true},
		"web.1.abcdefabcdef@node1 | hello\n":                 {prefix: true},
		"web.1@node1 | hello\n":                              {prefix: true, noTaskIDs: true},
		"serviceid123.1.abcdefabcdef@nodeid123456 | hello\n": {prefix: true, noResolve: true},
		"serviceid123.1@nodeid123456 | hello\n":              {prefix: true, noResolve: true, noTaskIDs: true},
		"2026-01-02T03:04:05.000000600Z web.1@node1 | a=b+c,tier=x,z=1 hello\n": {prefix: true, timestamps: true, noTaskIDs: true, details: true, labels: map[string]map[string]string{"serviceid123": {"tier": "x", "z": "0"}}},
	} {
		lf.names = names
		if got := string(lf.line(task, m)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
