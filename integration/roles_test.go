package integration

import (
	"os"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/integration/internal/roles"
	"github.com/shoalnet/shoal/internal/lab"
)

// roleStack has the value hunter2-@ in a variable, a secret, a config and its logs. @ is the stack's name.
const roleStack = `version: "3.8"
services:
  web:
    image: box:1
    command: [sh, -c, "echo $$PASSWORD; exec /bin/whoami"]
    stop_grace_period: 1s
    environment: {PASSWORD: hunter2-@}
    secrets: [key]
    configs: [site]
    ports: ["80"]
    x-routes: ["@.test:80,issuer=cluster"]
    deploy: {update_config: {monitor: 1s}, rollback_config: {monitor: 1s}, restart_policy: {delay: 100ms}}
secrets:
  key: {file: ./@.txt}
configs:
  site: {file: ./@.txt}
`

// TestEveryCommandInEveryRole: each command works for its role, is refused to lower roles and in another team's
// stack, and shows these no values.
func TestEveryCommandInEveryRole(t *testing.T) {
	long(t)
	t.Parallel()
	busybox := needContainers(t, "docker", "script")
	s := own(t, "roles", lab.Options{Unencrypted: true, Nodes: 2, Managers: 1, Containers: true})
	s.loadBox("node1", "node2")
	viewer, team := s.invite("vera", "--role view"), s.invite("shop-team", "--role deploy --stack shop")
	admin := s.invite("ada", "--role admin")
	for _, stack := range roles.Stacks {
		image := build(t, "amd64", map[string]string{"bin/sh": busybox}, map[string]any{"Env": []string{"A=" + roles.Password(stack)}})
		archive, err := os.ReadFile(image.archive(t, stack+"/web:1"))
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range []laptop{viewer, team, admin} {
			l.file(stack+".yml", strings.ReplaceAll(roleStack, "@", stack))
			l.file(stack+".txt", roles.Password(stack))
			l.file(stack+".tar", string(archive))
		}
	}

	users := map[string]laptop{"view": viewer, "deploy": team, "admin": admin}
	for _, try := range roles.Tries() {
		if user := users[try.Role]; try.GoesOn {
			user.stream(try.Prints, "%s", try.Command)
		} else if err := try.Judge(user.shell(try.Command)); err != nil {
			t.Error(err)
		}
	}
}
