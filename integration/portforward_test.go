package integration

import (
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

const databaseStack = `services:
  db:
    image: postgres:debian
    environment: {POSTGRES_USER: app, POSTGRES_PASSWORD: secret}
    volumes: [data:/var/lib/postgresql/data]
    deploy:
      placement: {constraints: [node.role==worker]}
      restart_policy: {delay: 100ms}
      update_config: {monitor: 200ms}
volumes:
  data: {}
`

// TestForwardToPostgres: psql on a laptop reaches a database that publishes nothing, also after its replica has changed.
func TestForwardToPostgres(t *testing.T) {
	long(t)
	t.Parallel()
	needContainers(t, "mmdebstrap", "psql")
	s := own(t, "psql", lab.Options{Nodes: 2, Managers: 1, Containers: true})
	s.loadExamples()
	team := s.invite("shop-team", "--role deploy --stack shop")
	team.file("shop.yml", databaseStack)
	team.must("shoal stack deploy -c shop.yml shop")
	team.stream("Forwarding", "shoal port-forward shop_db 5432")

	const psql = "psql -At postgres://app:secret@localhost/postgres"
	counts := func() error {
		out, _ := team.try(psql + " -c 'select count(*) from t'") // the output has the error
		return contains(out, "300000")
	}
	team.must(psql + " -c 'create table t (n int)'")
	if out, err := team.shell("seq 300000 | " + psql + " -c 'copy t from stdin'"); err != nil || out != "COPY 300000" {
		t.Fatalf("copy in: %v: %s", err, out)
	}
	if out, err := team.shell(psql + " -c 'copy (select n from t order by n) to stdout' | cmp - <(seq 300000)"); err != nil {
		t.Errorf("copy out: %v: %s", err, out)
	}

	// Connections that end badly leave the port open. Ctrl+C makes psql open a second one.
	team.refuses("does not exist", "%s_not -c 'select 1'", psql)
	team.refuses("terminating connection", psql+" -c 'select pg_terminate_backend(pg_backend_pid())'")
	const sleep, running = "select pg_sleep(600)", "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
	out, _ := team.shell(psql + " -c '" + sleep + "' &\n" +
		`until [ "$(` + psql + ` -c "` + running + `")" = 1 ]; do sleep 0.1; done; kill -INT $!; wait`)
	if err := contains(out, "canceling statement"); err != nil {
		t.Error(err)
	}

	team.must("shoal svc update --force shop_db")
	if err := counts(); err != nil {
		t.Errorf("after an update: %v", err)
	}
	team.must("shoal kill shop_db.1")
	s.eventually(slow(time.Minute), counts) // it refuses clients while it recovers
}
