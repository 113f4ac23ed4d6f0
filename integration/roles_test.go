package integration

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/lab"
)

// roleStack has the value hunter2-@ in a variable, a secret, a config and its logs. @ is the stack's name.
const roleStack = `services:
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

// roleLine is a line of testdata/roles.txt.
type roleLine struct {
	role, command, prints string
	goesOn                bool
}

func roleLines(t *testing.T) (lines []roleLine) {
	t.Helper()
	b, err := os.ReadFile("testdata/roles.txt")
	if err != nil {
		t.Fatal(err)
	}
	for text := range strings.Lines(string(b)) {
		if role, rest, ok := strings.Cut(strings.TrimSpace(text), " "); ok && role != "#" {
			command, prints, goesOn := strings.Cut(rest, " ... ")
			if !goesOn {
				command, prints, _ = strings.Cut(rest, " => ")
			}
			lines = append(lines, roleLine{role, command, prints, goesOn})
		}
	}
	return lines
}

// TestEveryCommandHasARole fails for a new command until testdata/roles.txt has it.
func TestEveryCommandHasARole(t *testing.T) {
	// These need files or machines that the lab lacks, or talk to no cluster.
	apart := regexp.MustCompile(`^shoal (agent|completion|context|image pull|import|join|lab|log(in|out)|snapshot (inspect|restore))\b`)
	manual, err := os.ReadFile(filepath.Join(repo, "docs", "commands.md"))
	if err != nil {
		t.Fatal(err)
	}
	lines, headings := roleLines(t), regexp.MustCompile(`(?m)^#+ (shoal .*)$`).FindAllStringSubmatch(string(manual), -1)
	if len(headings) == 0 {
		t.Fatal("docs/commands.md has no commands")
	}
	for _, heading := range headings {
		has := func(l roleLine) bool { return strings.Contains(l.command+" ", heading[1]+" ") }
		if !apart.MatchString(heading[1]) && !slices.ContainsFunc(lines, has) {
			t.Errorf("add %s to testdata/roles.txt", heading[1])
		}
	}
}

// TestEveryCommandInEveryRole: each command works for its role, is refused to lower roles and in another team's
// stack, and shows these no values.
func TestEveryCommandInEveryRole(t *testing.T) {
	long(t)
	t.Parallel()
	busybox := needContainers(t, "docker", "script")
	s := own(t, "roles", lab.Options{Nodes: 2, Managers: 1, Containers: true})
	s.loadBox("node1", "node2")
	viewer, team := s.invite("vera", "--role view"), s.invite("shop-team", "--role deploy --stack shop")
	admin := s.invite("ada", "--role admin")
	for _, stack := range []string{"shop", "blog"} {
		image := build(t, "amd64", map[string]string{"bin/sh": busybox}, map[string]any{"Env": []string{"A=hunter2-" + stack}})
		archive, err := os.ReadFile(image.archive(t, stack+"/web:1"))
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range []laptop{viewer, team, admin} {
			l.file(stack+".yml", strings.ReplaceAll(roleStack, "@", stack))
			l.file(stack+".txt", "hunter2-"+stack)
			l.file(stack+".tar", string(archive))
		}
	}

	type try struct {
		laptop
		who, stack string
		allowed    bool
	}
	for _, line := range roleLines(t) {
		tries := []try{{viewer, "view", "blog", line.role == "view"}, {team, "deploy", "blog", line.role == "view"}}
		if line.role == "deploy" {
			tries = append(tries, try{team, "deploy", "shop", true})
		}
		for _, x := range append(tries, try{admin, "admin", "blog", line.role != "nobody"}) {
			command := strings.ReplaceAll(line.command, "@", x.stack)
			if x.allowed && line.goesOn {
				x.stream(line.prints, "%s", command)
				continue
			}
			out, err := x.shell(command)
			refused := err != nil && refusal.MatchString(out)
			switch {
			case !x.allowed && (!refused || afterRefusal.MatchString(out)):
				t.Errorf("%s: %s: %v: %s\nwant a refusal, and no more", x.who, command, err, out)
			case x.allowed && (refused || err != nil && line.prints == "" || !strings.Contains(out, line.prints)):
				t.Errorf("%s: %s: %v: %s\nwant it to be done", x.who, command, err, out)
			case x.who != "admin" && blogValue.MatchString(out):
				t.Errorf("%s: %s shows a value of the stack blog:\n%s", x.who, command, out)
			}
		}
	}
}

var (
	refusal      = regexp.MustCompile(`may not|an admin can grant`)
	afterRefusal = regexp.MustCompile(`has not ended|Creating |can't be read`)
	blogValue    = regexp.MustCompile(`hunter2-blog|aHVudGVyMi1ibG9n`) // also in base64
)
