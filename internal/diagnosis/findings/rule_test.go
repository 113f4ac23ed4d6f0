package findings

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestMisruled(t *testing.T) {
	ports := []spec.Port{{Published: 8081, Target: 80, Protocol: "tcp"}, {Published: 443, Target: 443, Protocol: "tcp"}}
	for rules, right := range map[string]string{
		"0.0.0.0/0:8081":                   "0.0.0.0/0:80",
		"192.0.2.0/24:8081/tcp":            "192.0.2.0/24:80/tcp",
		"0.0.0.0/0:8081 192.0.2.0/24":      "0.0.0.0/0:80",
		"192.0.2.0/24:8081 0.0.0.0/0:80":   "",
		"0.0.0.0/0:8081/udp":               "",
		"0.0.0.0/0:443 0.0.0.0/0:80":       "",
		"service=web:8081 network=app:443": "",
	} {
		f := Misruled("web", strings.Fields(rules), ports)
		if (f == nil) != (right == "") || f != nil && !strings.Contains(f.Hint, "--allow-from-add "+right+" web") {
			t.Errorf("%s: %+v, want the advice to add %q", rules, f, right)
		}
	}
}
