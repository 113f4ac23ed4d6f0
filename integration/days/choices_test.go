package days

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/testkit/versionstest"
)

const shopFile = `
x-app: &app {image: "localhost:1/shop/app:1"}
services:
  db: {<<: *app, volumes: ["data:/data"], x-allow_from: [web]}
  web: {<<: *app, volumes: ["data:/data:ro"], deploy: {replicas: 3, update_config: {monitor: 10ms}}}
volumes: {data: {}}
networks: {default: {ipam: {config: [{subnet: 172.28.0.0/24}]}}}
`

// TestUpgradeChoices follows a team through an upgrade: what the check says, what is kept, and doctor's advice.
func TestUpgradeChoices(t *testing.T) {
	needReleases(t)
	ctx := t.Context()
	w, err := world.ReleaseLab(ctx, 3, versionstest.Build(t, "../..", versionstest.BeforeMesh, "shoal", ""))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	try := func(user, line string, patterns ...string) (string, error) {
		r := w.Run(ctx, world.Command{Node: w.Nodes[0], User: user, Args: []string{"sh", "-ec", line}})
		for _, p := range patterns {
			if absent, not := strings.CutPrefix(p, "!"); regexp.MustCompile(absent).MatchString(r.Stdout+r.Stderr) == not {
				return "", fmt.Errorf("%s: want %s in\n%s%s", line, p, r.Stdout, r.Stderr)
			}
		}
		return r.Stdout, r.Err()
	}
	do := func(user, line string, patterns ...string) string {
		t.Helper()
		out, err := try(user, line, patterns...)
		must(err)
		return out
	}
	await := func(line string, patterns ...string) {
		t.Helper()
		must(world.Await(ctx, func() error {
			_, err := try("", line, patterns...)
			return err
		}))
	}
	must(w.WriteImage(filepath.Join(w.Dir, "app.tar"), "localhost:1/shop/app:1", "1"))
	must(os.WriteFile(filepath.Join(w.Dir, "shop.yml"), []byte(shopFile), 0o644))
	must(w.AddUser(ctx, w.Nodes[0], "shop", "--role=deploy", "--stack=shop"))
	must(w.AddUser(ctx, w.Nodes[0], "vault", "--role=deploy", "--stack=vault", "--grant=volume=shop_data"))
	do("", "shoal image load --all-nodes -i app.tar")
	do("shop", "shoal stack deploy -c shop.yml shop")
	do("", "shoal exec shop_db.1 /app write /data/row kept")
	const tasks, doctor = "shoal ps -q | sort", "shoal doctor || true"
	before := do("", tasks)
	do("", world.Today()+" upgrade check", "service shop_web: it keeps its rules", "volume shop_data: an export will pause shop_db",
		`user shop: gets the grants subnet=172\.28\.0\.0/24`, "user vault: gets the grants manage-volume=shop_data")

	must(w.Upgrade(ctx))
	await(doctor, "service shop_web keeps the rules", "service shop_db keeps the rules")
	do("shop", "shoal stack deploy -c shop.yml shop", "warning: .*x-allow_from has no effect")
	do("vault", "shoal volume export shop_data", "kept")
	if after := do("", tasks); after != before {
		t.Errorf("the upgrade has replaced the tasks\n%sby\n%s", before, after)
	}

	for service, c := range map[string]advice.Command{"shop_db": advice.KeepRules, "shop_web": advice.AdoptRules} {
		do("", doctor, regexp.QuoteMeta(c.For(service)))
		do("", strings.Trim(c.For(service), "'"))
	}
	await("for i in 1 2 3; do shoal exec shop_web.$i /app cat /data/row; done", "(?s)kept.*kept.*kept")
	await(doctor, "!keeps the rules")

	do("shop", "shoal stack rm shop")
	do("shop", "! shoal stack deploy -c shop.yml shop", "x-allow_from has no effect")
	do("shop", "sed 's/, x-allow_from: .web.//' shop.yml | shoal stack deploy -c - shop")
}
