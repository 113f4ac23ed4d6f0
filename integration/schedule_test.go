package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestNightlyDump runs the example of docs/guides/jobs.md with a real PostgreSQL. The schedule goes on after the leader's death.
func TestNightlyDump(t *testing.T) {
	long(t)
	needContainers(t, "mmdebstrap")
	s := own(t, "dump", lab.Options{Nodes: 3, Managers: 3, Containers: true})
	s.loadExamples()
	guide, err := os.ReadFile(filepath.Join(repo, "docs/guides/jobs.md"))
	s.must(err)
	_, block, _ := strings.Cut(string(guide), "```yaml\n")
	block, _, _ = strings.Cut(block, "```")
	block = strings.ReplaceAll(block, "image: postgres", "image: postgres:debian")
	leader, others := s.leaderAndOthers()
	here := fmt.Sprint("node", others[0])
	s.ok(here, "shoal node update --availability drain %s", leader)
	s.ok(here, "shoal stack deploy -c %s shop", s.tempFile("stack.yml", block))
	s.ok(here, "shoal exec shop_db.1 psql -U postgres -c 'create table orders (id int)'")
	s.ok(here, "shoal svc run shop_dump")
	dumped := func(table string) error {
		return contains(s.on(here, "shoal", "volume", "export", "shop_dumps").out, "CREATE TABLE public."+table)
	}
	s.must(dumped("orders"))

	s.ok(here, "shoal stack deploy -c %s shop", s.tempFile("often.yml", strings.Replace(block, "0 3 * * *", "*/5 * * * * *", 1)))
	s.must(s.Kill(t.Context(), leader))
	s.ok(here, "shoal exec shop_db.1 psql -U postgres -c 'create table later (id int)'")
	s.eventually(slow(90*time.Second), func() error { return dumped("later") })
	if listed := s.ok(here, "shoal svc inspect --pretty shop_dump"); strings.Contains(listed, "failed") {
		t.Errorf("a run has failed:\n%s", listed)
	}
}
