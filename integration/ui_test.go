package integration

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/ui/uitest"
	"github.com/shoalnet/shoal/internal/lab"
)

// TestPage uses the page in Chromium, on a cluster with faults: see internal/feature/ui/web/test/lab.mjs.
func TestPage(t *testing.T) {
	t.Parallel()
	s := own(t, "itpage", lab.Options{Nodes: 5, AgentArgs: []string{"--ui-addr", ":9948"}})
	s.fails("node4", "open the web UI on a manager", "shoal ui")
	manager := s.Nodes()[1]
	if out := s.ok("node2", "curl -s --unix-socket %s/run/ui.sock http://localhost/api/live", manager.Dir); !strings.Contains(out, "sign in first") {
		t.Errorf("the page's socket answers %q", out)
	}
	s.browse("lab.mjs", manager)
}

// TestPageForUsers uses the page in each role: see internal/feature/ui/web/test/users.mjs.
func TestPageForUsers(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "upage", lab.Options{Nodes: 2, Managers: 1, Containers: true, AgentArgs: []string{"--ui-addr", ":9948"}})
	s.loadBox("node2")
	file := s.tempFile("stack.yml", `services:
  web:
    image: box:1
    command: [sh, -c, "echo started; exec /bin/whoami"]
    environment: {PASSWORD: hunter2}
    volumes: [data:/data]
    deploy: {placement: {constraints: [node.role==worker]}, x-shoal: {single-writer: false}}
volumes:
  data: {}
`)
	s.ok("node1", "shoal stack deploy -c %s shop", file)
	s.ok("node1", "shoal stack deploy -c %s blog", file)
	config := "SHOAL_CONFIG=" + t.TempDir()
	for user, flags := range map[string]string{"team": "--role deploy --stack shop", "vera": "--role view"} {
		s.ok("node1", "env %s shoal context add %s %s", config, user, s.ok("node1", "shoal user create -q %s %s", user, flags))
	}
	s.browse("users.mjs", s.Nodes()[0], config)
}

// browse runs a script of internal/feature/ui/web/test on node1, with the page that a manager serves.
func (s site) browse(script string, manager lab.Node, env ...string) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), 6*time.Minute)
	defer cancel()
	env = append(env, "SHOAL_BIN="+bin, "SHOAL_LAB="+s.Name, fmt.Sprintf("SHOAL_PAGE=https://%s:9948", manager.Addr))
	var out strings.Builder
	code, err := s.Exec(ctx, "node1", uitest.Command(s.T, filepath.Join(repo, "internal", "feature", "ui", "web"), script, env...), nil, &out, &out)
	if s.Log(out.String()); code != 0 || err != nil {
		s.Errorf("exit status %d: %v", code, err)
	}
}

// TestRequests checks that the nodes count every connection once, also those of replicas that
// have ended, and those that found none.
func TestRequests(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create app")
	s.whoami("web", 2, "--network app")
	s.ok("node1", "shoal run -d --name client --network app -- sleep 1000")
	s.inTask("client", "-n 20 http://web/")
	s.ok("node1", "shoal svc scale web=0")
	s.on("node1", "shoal", "exec", "client", bin+"/load", "-n", "5", "http://web/")
	services, err := client.New(s.Nodes()[0].Socket).Services(t.Context(), "web")
	if err != nil {
		t.Fatal(err)
	}
	s.eventually(slow(10*time.Second), func() error {
		var accepted, refused uint64
		for _, n := range s.Nodes() {
			resp, err := client.New(n.Socket).Node.Requests(t.Context(), &shoalv1.RequestsRequest{Service: services[0].Id})
			if err != nil {
				return err
			}
			for _, m := range resp.Minutes {
				accepted, refused = accepted+m.Accepted, refused+m.Refused
			}
		}
		if accepted != 20 || refused != 5 {
			return fmt.Errorf("%d connections accepted and %d refused, want 20 and 5", accepted, refused)
		}
		return nil
	})
}
