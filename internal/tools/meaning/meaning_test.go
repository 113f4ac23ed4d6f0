package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestLostFields(t *testing.T) {
	of := func(text string) fields {
		var v any
		if err := json.Unmarshal([]byte(text), &v); err != nil {
			t.Fatal(err)
		}
		f := fields{}
		f.add("GET /c body", v)
		return parseFields(f.String())
	}
	was := of(`{"Nets":{"default":{"IP":"10.0.0.2"}},"State":"running","Pid":1,"List":[{"Name":"a"},{"Name":"b"}],"None":null}`)
	now := of(`{"Nets":{"bridge":{"IP":"10.0.0.3"}},"State":"up","Pid":2,"List":[{"Name":"b"},{"Name":"a"}],"New":true}`)
	want := `[{GET /c body.Nets.default: gone } {GET /c body.State: "running" -> "up" }]`
	if got := fmt.Sprint(was.lostIn(now)); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestJudge(t *testing.T) {
	found := []difference{{text: "stack a: stops at 1.yml:2"}}
	for _, c := range []struct{ list, want string }{
		{"two files\n  * a: stops at 1.yml:2\n", ""},
		{"", "stack a: stops"},
		{"two files\n  stack a: stops at 1.yml:3\n", "matches no difference"},
		{"one file\n  stack a: *\n", `lacks the words "one file"`},
		{"  stack a: *\n", "follows no words"},
	} {
		err := judge(found, c.list, "a volume in two\nfiles")
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v, want %q", c.list, err, c.want)
		}
	}
}
