package integration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestUpdateThatOnlyGivesErrors has curl ask a route while a version comes that answers with status 500.
func TestUpdateThatOnlyGivesErrors(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "errors", lab.Options{Nodes: 2})
	s.ok("node1", "shoal svc create --name web --replicas 2 --update-failure-action rollback --route http://web.test:80 -- %s/whoami", bin)
	status := func() string {
		return s.on("node2", "curl", "-so", "/dev/null", "-m", "2", "-w", "%{http_code}", "-H", "Host: web.test", "http://127.0.0.1/").out
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer func() { cancel(); wg.Wait() }()
	wg.Go(func() {
		for ctx.Err() == nil {
			status()
			time.Sleep(100 * time.Millisecond)
		}
	})
	time.Sleep(time.Second)
	s.fails("node1", "of the routes with server errors", "shoal svc update -q web -- %s/whoami -status 500", bin)
	if got := status(); got != "200" {
		t.Errorf("after the rollback, the route answers %s", got)
	}
	s.ok("node1", "shoal svc update -q web -- %s/whoami -status 404", bin)
}

// TestOneOffAndKeptLogs runs commands with a service's settings in real containers, and reads output beyond a task's own files.
func TestOneOffAndKeptLogs(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "oneoff", lab.Options{Nodes: 2, Containers: true})
	s.loadBox("node1", "node2")
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal svc create --name db --network app --allow-from service=web --update-monitor 0s box:1")
	s.ok("node1", "shoal svc create --name web --network app --env WHO=web --update-monitor 0s box:1")
	s.ok("node1", "shoal svc run web sh -c 'echo | busybox nc -w 3 %s 9000'", s.vip("db"))
	if r := s.in("typed\n", "node1", words("shoal svc run -i web sh -c 'echo $WHO; busybox cat; exit 4'")...); r.out != "web\ntyped\n" || r.code != 4 {
		t.Errorf("the command has said %q and %q, with status %d", r.out, r.err, r.code)
	}
	if out := s.ok("node1", "shoal svc run -t web busybox tty"); !strings.HasPrefix(out, "/dev/") {
		t.Errorf("its terminal is %q", out)
	}
	s.fails("node1", "in no directory of PATH", "shoal svc run web no-such-program")
	s.fails("node1", "names no service of its stack", "shoal svc create --name thief --label com.docker.stack.namespace=other --label net.shoal.one-off=web box:1")
	if list := s.ok("node1", "shoal svc ls"); strings.Contains(list, "-run-") {
		t.Errorf("a command's service is left:\n%s", list)
	}

	// The first writes 60 MB, and a task's own files hold 30.
	const chatty = `for i in 1 2 3; do busybox seq ${i}000001 ${i}700000; busybox sleep 3; done; echo end; exec /bin/whoami`
	s.ok("node1", "shoal svc create --name chatty --update-monitor 0s --stop-grace-period 0s box:1 sh -c '%s'", chatty)
	s.ok("node1", "shoal svc create --name small --update-monitor 0s --log-opt max-size=64k box:1 sh -c 'busybox seq 50000; exec /bin/whoami'")
	s.eventually(time.Minute, func() error {
		if out := s.ok("node1", "shoal svc logs --raw --grep '^(end|.000001)$' chatty"); strings.Join(strings.Fields(out), " ") != "1000001 2000001 3000001 end" {
			return fmt.Errorf("the search finds %q", out)
		}
		return nil
	})
	s.ok("node1", "shoal cluster update --task-history-limit 1")
	for i := range 3 {
		s.ok("node1", "shoal svc update --env-add N=%d chatty -- /bin/whoami", i)
	}
	r := s.on("node1", "sh", "-c", "shoal svc logs --raw chatty | grep -c '^[0-9]\\{7\\}$'")
	if r.out != "2100000\n" || strings.Contains(r.err, "complete only") {
		t.Errorf("%s lines are left: %s", r.out, r.err)
	}
	if r := s.on("node1", words("shoal svc logs --since 1h small")...); !strings.Contains(r.err, "complete only from") {
		t.Errorf("nothing says that lines were dropped: %s", r.err)
	}
}
