package integration

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/versionstest"
)

// TestReleased: today's agent opens a manager's data of the released build whole, and the
// released command line goes on to work with it: the same commands, fields and statuses.
func TestReleased(t *testing.T) {
	versionstest.Need(t)
	t.Parallel()
	now, old := filepath.Join(bin, "shoal"), versionstest.Shoal(t, repo)
	s := site{t, &lab.Lab{Binary: filepath.Join(t.TempDir(), "shoal")}}
	s.install(old)
	s = own(t, "rel", lab.Options{Nodes: 1, Binary: s.Binary})

	s.ok("node1", "shoal net create --label a=b --subnet 10.77.0.0/24 app")
	s.ok("node1", "shoal secret create --label a=b key /etc/hostname")
	s.ok("node1", "shoal config create conf /etc/hostname")
	s.ok("node1", "shoal node update --label-add zone=a node1")
	s.whoami("web", 2, "--network app -p 8080:80 --secret key --config conf --env A=b --label a=b --constraint node.labels.zone==a"+
		" --update-delay 1s --update-failure-action rollback --limit-memory 64m --restart-condition any")
	s.ok("node1", "shoal run -d --name one --network app --restart always -- /bin/sleep 1000")
	shown := map[string]any{}
	look := func(program, what string) any {
		t.Helper()
		var v any
		if err := json.Unmarshal([]byte(s.ok("node1", "%s %s", program, what)), &v); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		return v
	}
	for _, what := range []string{"svc inspect web", "net inspect app", "secret inspect key", "config inspect conf", "inspect one", "svc ls -o json", "ps -o json", "net ls -o json"} {
		shown[what] = look(old, what)
	}

	s.install(now)
	s.restart("node1")
	s.eventually(slow(30*time.Second), func() error {
		if l := s.levels("node1"); l.ClusterLevel != state.Level {
			return fmt.Errorf("%+v", l)
		}
		return nil
	})
	for _, program := range []string{old, "shoal"} {
		for what, was := range shown {
			if lost := lost("", was, look(program, what)); len(lost) > 0 {
				t.Errorf("%s %s: %s", program, what, strings.Join(lost, "\n"))
			}
		}
	}

	for _, line := range []string{
		"svc scale web=1", "svc update --env-add C=d --update-order start-first web", "svc ps web", "svc rollback web",
		"net create other", "net connect other one", "exec one /bin/true", "logs one", "svc logs web",
		"run --rm --network app -- /bin/true", "node ls", "info", "stop -t 1 one", "rm one", "svc rm web", "secret rm key", "config rm conf",
	} {
		s.ok("node1", "%s %s", old, line)
	}
	if r := s.on("node1", old, "run", "--rm", "--", "/bin/sh", "-c", "exit 7"); r.code != 7 {
		t.Errorf("the released run has exit status %d (%s), want the program's, 7", r.code, r.err)
	}
	if r := s.on("node1", old, "svc", "inspect", "web"); r.code != 1 {
		t.Errorf("inspect of a service that is not there has exit status %d, want 1", r.code)
	}
}

// lost returns what of was is not in is, or otherwise: fields may only come to objects.
func lost(at string, was, is any) (out []string) {
	switch was := was.(type) {
	case map[string]any:
		now, _ := is.(map[string]any)
		for k, v := range was {
			if !slices.Contains(moving, k) {
				out = append(out, lost(at+"."+k, v, now[k])...)
			}
		}
	case []any:
		now, _ := is.([]any)
		if len(now) != len(was) {
			return []string{fmt.Sprintf("%s had %d elements, and has %d", at, len(was), len(now))}
		}
		for i := range was {
			out = append(out, lost(fmt.Sprintf("%s[%d]", at, i), was[i], now[i])...)
		}
	default:
		if !reflect.DeepEqual(was, is) {
			out = append(out, fmt.Sprintf("%s was %v, and is %v", at, was, is))
		}
	}
	return out
}

// moving are fields that change while an agent starts: it reports its tasks anew.
var moving = []string{"version", "at"}
