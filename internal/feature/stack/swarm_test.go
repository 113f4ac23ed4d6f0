package stack

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/docker"
)

// engineOf serves answers on a socket, and returns its address.
func engineOf(t *testing.T, h http.HandlerFunc) string {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: h, ReadHeaderTimeout: time.Minute}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { s.Close() })
	return "unix://" + socket
}

// TestReadSwarm reads the recorded answers of a swarm of one node.
func TestReadSwarm(t *testing.T) {
	host := engineOf(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("%s %s: a swarm is only read", r.Method, r.URL)
		}
		http.ServeFile(w, r, "testdata/swarm"+r.URL.Path+".json")
	})
	s, err := ReadSwarm(t.Context(), host)
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, n := range s.Objects.Nodes {
		fmt.Fprintln(&b, "node", n.Name, n.Labels)
	}
	for _, n := range s.Objects.Networks {
		fmt.Fprintln(&b, "network", n.Name, n.IPAM.Config[0].Subnet, n.Labels, n.Options)
	}
	for _, v := range s.Objects.Blobs {
		fmt.Fprintf(&b, "%s %s %q %s %v\n", v.Kind, v.Name, v.Data, v.Template, v.Hidden)
	}
	for _, v := range s.Objects.Services {
		_, _, err := docker.ToServiceSpec(v.Spec)
		fmt.Fprintln(&b, "service", v.Spec.Name, v.Spec.TaskTemplate.Networks, err)
	}
	fmt.Fprintln(&b, "volumes", s.Volumes)
	want := `node node1 map[disk:ssd zone:a]
network app 10.88.0.0/24 map[team:web] map[]
network dark 10.0.2.0/24 map[] map[encrypted:]
network plainnet 10.0.1.0/24 map[] map[]
network shop_default 10.0.3.0/24 map[com.docker.stack.namespace:shop] map[]
secret pw ""  true
config site "server {}\n"  false
config tmpl "{{.Node.Hostname}}\n" golang false
service db [{plainnet [] map[]} {app [] map[]}] <nil>
service gpu [] generic resources are not supported: reserve CPUs and memory
service hidden [{dark [] map[]}] <nil>
service plain [] <nil>
service shop_api [{shop_default [api] map[]}] <nil>
service web [{app [] map[]}] <nil>
volumes [data]
`
	if got := b.String(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// TestNoSwarm: what is not a manager of a swarm is named, with what to do.
func TestNoSwarm(t *testing.T) {
	said := func(code int, body string) string {
		return engineOf(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(code)
			_, _ = w.Write([]byte(body))
		})
	}
	closed := httptest.NewServer(nil)
	closed.Close()
	for host, want := range map[string]string{
		"":                           "is not an address of Docker",
		"unix://":                    "is not an address of Docker",
		"ssh://root@192.0.2.1":       "is not an address of Docker",
		"unix:///nosuch/docker.sock": "does not respond: dial unix /nosuch/docker.sock",
		strings.Replace(closed.URL, "http", "tcp", 1):     "does not respond",
		said(200, `{"Swarm":{"ControlAvailable":false}}`): "is not a manager of a swarm",
		said(200, `<html>`):                               "can't be read",
		said(200, ``):                                     "can't be read",
		said(503, `{"message":"no manager"}`):             "refuses GET /info: no manager",
		said(500, `oops`):                                 "refuses GET /info: 500 Internal Server Error",
	} {
		if _, err := ReadSwarm(t.Context(), host); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", host, err, want)
		}
	}
}

// TestAdapted: a service keeps its meaning, though IDs and chosen ports are those of the swarm.
func TestAdapted(t *testing.T) {
	service := func(name, spec, more string) string {
		return fmt.Sprintf(`{"ID": %q, "Spec": {"Name": %[1]q, %s}%s}`, name, spec, more)
	}
	task := func(service, state string) string {
		return fmt.Sprintf(`{"ServiceID": %q, "Status": {"State": %q}}`, service, state)
	}
	const once = `"Mode": {"Replicated": {"Replicas": 1}}, "TaskTemplate": {"RestartPolicy": {"Condition": "none"}}`
	answers := map[string]string{
		"/info": `{"Swarm": {"ControlAvailable": true}}`, "/secrets": `[]`, "/configs": `[]`,
		"/nodes": `[{"ID": "n1", "Description": {"Hostname": "node1"}}]`,
		"/networks": `[{"Id": "local", "Name": "host", "Scope": "local"},
			{"Id": "a1", "Name": "app", "Scope": "swarm", "Driver": "overlay"}]`,
		"/networks/b1": `{"Id": "b1", "Name": "bridge", "Scope": "swarm"}`,
		"/services": "[" + strings.Join([]string{
			service("host", `"TaskTemplate": {"Networks": [{"Target": "h1"}]}`, ""),
			service("bridge", `"TaskTemplate": {"Networks": [{"Target": "b1"}]}`, ""),
			service("old", `"Networks": [{"Target": "a1"}]`, ""),
			service("pinned", `"TaskTemplate": {"Placement": {"Constraints": ["node.id == n1", "node.id!=gone"]}}`, ""),
			service("ports", `"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}, {"TargetPort": 80}]}`,
				`, "Endpoint": {"Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080},
					{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 30005}]}`),
			service("done", `"Mode": {"ReplicatedJob": {}}`, ""),
			service("busy", `"Mode": {"ReplicatedJob": {}}`, ""),
			service("everywhere", `"Mode": {"GlobalJob": {}}`, ""),
			service("once", once, ""),
			service("server", once, ""),
		}, ",") + "]",
		"/tasks": "[" + strings.Join([]string{task("done", "failed"), task("done", "complete"), task("busy", "complete"),
			task("busy", "running"), task("everywhere", "complete"), task("once", "complete"), task("server", "running"),
			`{"NetworksAttachments": [{"Network": {"ID": "h1", "Spec": {"Name": "host"}}}]}`}, ",") + "]",
	}
	s, err := ReadSwarm(t.Context(), engineOf(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte(answers[r.URL.Path]))
	}))
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, v := range s.Objects.Services {
		own, _, err := docker.ToServiceSpec(v.Spec)
		if err != nil {
			t.Fatal(err)
		}
		line := fmt.Sprintf("%s %d", own.Name, own.Replicas)
		for _, n := range own.Networks {
			line += " " + n.Network
		}
		for _, p := range own.Ports {
			line += fmt.Sprint(" ", p.Published)
		}
		got = append(got, strings.Join(append([]string{line}, own.Constraints...), " "))
	}
	const want = "bridge 1 default, busy 0, done 0, host 1 host, old 1 app, once 0, " +
		"pinned 1 node.hostname==node1 node.id!=gone, ports 1 8080 30005, server 0"
	if got := strings.Join(got, ", "); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	warnings := []string{"service bridge: network default", "service busy: it gets 0 replicas", "service done: it has completed",
		"service everywhere: it has completed on the swarm, so it is not imported", "service once: it has completed",
		"service pinned: constraint node.id == n1 becomes", "service pinned: constraint node.id!=gone names no node",
		"service server: it gets 0 replicas"}
	if !slices.EqualFunc(s.Warnings, warnings, strings.HasPrefix) {
		t.Errorf("warnings %q, want %q", s.Warnings, warnings)
	}
}
