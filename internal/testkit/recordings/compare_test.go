package recordings

import (
	"strings"
	"testing"
)

func TestDifferences(t *testing.T) {
	for _, c := range []struct{ recorded, current, want string }{
		{`{"a":1,"b":"x"}`, `{"b":"x","a":1}`, ""},
		{`{"a":null,"b":[]}`, `{"c":0,"d":"","e":false,"f":{}}`, ""},
		{`{"a":[{"b":1}]}`, `{"a":[{"b":2}]}`, ".a[0].b: the release has 1, and this build 2"},
		{`{"a":true}`, `{}`, ".a: the release has true, and this build null"},
		{`{}`, `{"a":"x"}`, `.a: the release has null, and this build "x"`},
		{`{"a":[0]}`, `{"a":[]}`, ".a: the release has [0], and this build []"},
		{`{"a":9007199254740992}`, `{"a":9007199254740993}`, ".a: the release has 9007199254740992, and this build 9007199254740993"},
	} {
		if got := strings.Join(Differences([]byte(c.recorded), []byte(c.current)), "\n"); got != c.want {
			t.Errorf("%s and %s: %q, want %q", c.recorded, c.current, got, c.want)
		}
	}
}
