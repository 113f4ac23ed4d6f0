package spec

import (
	"regexp"
	"strings"
	"testing"
)

func TestLongID(t *testing.T) {
	id := DerivedID("task")
	long := LongID(id)
	if !regexp.MustCompile(`^[0-9a-f]{64}$`).MatchString(long) || ShortID(long) != id {
		t.Errorf("%s is %s, and then %s", id, long, ShortID(long))
	}
	for _, name := range []string{"", id, strings.Repeat("a", 64), strings.Repeat("z", 64), long[:24] + strings.Repeat("0", 40)} {
		if got := ShortID(name); got != name {
			t.Errorf("the name %s is read as the ID %q", name, got)
		}
	}
}

func TestNodesGetOnlyDetailOptions(t *testing.T) {
	for posted, want := range map[string]string{
		``: ``, `{"LogDriver":{`: ``, `{"TaskTemplate":{"LogDriver":{"Options":{"max-size":"1m"}}}}`: ``,
		`{"TaskTemplate":{"ContainerSpec":{"Env":["A=secret"]},"LogDriver":{"Options":{"env":"A","splunk-token":"secret"}}}}`: `{"TaskTemplate":{"LogDriver":{"Options":{"env":"A"}}}}`,
	} {
		if got := (ServiceSpec{Docker: posted}).PostedForNodes(); got != want {
			t.Errorf("of %s, nodes get %s", posted, got)
		}
	}
}
