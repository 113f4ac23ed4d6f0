package spec

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestCauseJSON(t *testing.T) {
	c := Cause{"x", NewCauseArgs(map[string]string{"b": "1\x00\xff2", "a": "b", "empty": "", "\xff": "bad name"})}
	b, err := json.Marshal(c)
	if want := `{"code":"x","args":{"a":"b","b":"1\u0000` + "\ufffd" + `2"}}`; err != nil || string(b) != want {
		t.Errorf("got %s, %v, want %s", b, err, want)
	}
	var back Cause
	if err := json.Unmarshal(b, &back); err != nil || back != c || back.Arg("a") != "b" || back.Arg("c") != "" {
		t.Errorf("got %+v, %v, want %+v", back, err, c)
	}
	if b, err := json.Marshal(TaskStatus{}); err != nil || strings.Contains(string(b), "cause") {
		t.Errorf("older managers can't read %s, %v", b, err)
	}
}
