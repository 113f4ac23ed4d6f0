package serviceflags

import (
	"fmt"
	"strings"
	"testing"
)

func TestPublishAddUpdatesAPort(t *testing.T) {
	const before = "-p 8080:20 -p 8080:20/udp -p 127.0.0.1:9090:20 -p 20"
	for add, want := range map[string]string{
		"8080:20":                            "8080:20 8080:20 9090:20 0:20",
		"8080:80":                            "8080:80 8080:20 9090:20 0:20",
		"8080:80/udp":                        "8080:20 8080:80 9090:20 0:20",
		"published=8080,target=80,mode=host": "8080:80 8080:20 9090:20 0:20",
		"127.0.0.1:9090:80":                  "8080:20 8080:20 9090:80 0:20",
		"127.0.0.2:9090:80":                  "8080:20 8080:20 9090:20 0:20 9090:80",
		"9090:80":                            "8080:20 8080:20 9090:20 0:20 9090:80", // refused later, instead of opening the port to all
		"80":                                 "8080:20 8080:20 9090:20 0:20 0:80",
	} {
		s, _, err := updated(t, mustCreate(t, before), "--publish-add "+add)
		if err != nil {
			t.Fatalf("%s: %v", add, err)
		}
		var got []string
		for _, p := range s.Ports {
			got = append(got, fmt.Sprintf("%d:%d", p.Published, p.Target))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("--publish-add %s gives %s, want %s", add, got, want)
		}
	}
}
