package scenarios

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/integration/internal/roles"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// roleStack has its password in a variable, a secret, a config and its logs. @ is the stack's name.
const roleStack = `version: "3.8"
services:
  web:
    image: box:1
    command: [sh, -c, "echo $$PASSWORD; serve"]
    environment: {PASSWORD: hunter2-@}
    secrets: [key]
    configs: [site]
    ports: ["80"]
    x-routes: ["@.test:80,issuer=cluster"]
    deploy: {update_config: {monitor: 10ms}, rollback_config: {monitor: 10ms}}
secrets:
  key: {file: ./@.txt}
configs:
  site: {file: ./@.txt}
`

var (
	// needsKernel matches the commands that simulated nodes can refuse, but not carry out.
	needsKernel = regexp.MustCompile(`^script |^(shoal|docker --context prod) (cp|top|flows|trace|commit|export)\b`)
	// shell matches the parts of commands that need a real shell in the image.
	shell = regexp.MustCompile(`sh -c 'while .*'|busybox `)
)

// TestEveryCommandInEveryRole is the test of that name in package integration, as far as it needs no kernel.
func TestEveryCommandInEveryRole(t *testing.T) {
	needtest.Programs(t, "docker")
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	public := &sim.Switch{}
	w, err := world.SimulateUnencrypted(t.Context(), 2, 1,
		func(m *sim.Machine) { m.Switch, m.Gossip = public, gossip.Tuning{}.SlowProbes(20) })
	must(err)
	defer func() { must(w.Close()) }()
	box, err := w.Image("1")
	must(err)
	w.Registry.Push("box:1", box)
	desk := w.Nodes[0]
	must(w.Run(t.Context(), world.Command{Node: desk, Args: []string{"shoal", "image", "pull", "box:1"}}).Err())
	for role, flags := range map[string]string{"view": "", "deploy": "--stack=shop", "admin": ""} {
		must(w.AddUser(t.Context(), desk, role+"-user", strings.Fields("--role="+role+" "+flags)...))
	}
	for _, stack := range roles.Stacks {
		file := filepath.Join(w.Dir, stack)
		must(errors.Join(os.WriteFile(file+".yml", []byte(strings.ReplaceAll(roleStack, "@", stack)), 0o600),
			os.WriteFile(file+".txt", []byte(roles.Password(stack)), 0o600),
			w.WriteImage(file+".tar", stack+"/web:1", roles.Password(stack))))
	}
	for _, try := range roles.Tries() {
		// A trace asks for the right to send only when the kernel has given it a way.
		if try.GoesOn || strings.HasPrefix(try.Command, "shoal trace") || try.Allowed && needsKernel.MatchString(try.Command) {
			continue
		}
		line := strings.ReplaceAll(shell.ReplaceAllString(try.Command, ""), "172.30.0.100", "192.0.2.100")
		r := w.Run(t.Context(), world.Command{Node: desk, User: try.Role + "-user", Args: []string{"bash", "-o", "pipefail", "-c", line}})
		if err := try.Judge(r.Stdout+r.Stderr, r.Err()); err != nil {
			t.Error(err)
		}
	}
}
