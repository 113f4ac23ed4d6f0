package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/testkit/imagefile"
	"github.com/shoalnet/shoal/spec"
)

// request is a call of Docker's API.
type request struct{ line, body string }

// changes make the objects that questions ask about.
var changes = []request{
	{"POST /networks/create", `{"Name":"app","Driver":"overlay","Attachable":true,"Labels":{"a":"b"}}`},
	{"POST /volumes/create", `{"Name":"data","Labels":{"a":"b"}}`},
	{"POST /secrets/create", `{"Name":"key","Data":"YQ=="}`},
	{"POST /configs/create", `{"Name":"conf","Data":"YQ=="}`},
	{"POST /containers/create?name=plain", `{"Image":"box:1"}`},
	{"POST /containers/plain/start", ""},
	{"POST /containers/create?name=full", `{"Image":"box:1","Env":["A=b"],"Labels":{"a":"b"},"Hostname":"full",
		"ExposedPorts":{"80/tcp":{}},"HostConfig":{"NetworkMode":"app","Binds":["data:/data"],"Memory":67108864,
		"PortBindings":{"80/tcp":[{"HostPort":"18080"}]},"RestartPolicy":{"Name":"always"}}}`},
	{"POST /containers/full/start", ""},
	{"POST /containers/create?name=unstarted", `{"Image":"box:1","ExposedPorts":{"80/tcp":{}},
		"HostConfig":{"PortBindings":{"80/tcp":[{"HostPort":"18081"}]}}}`},
	{"POST /containers/create?name=ended", `{"Image":"box:1","Cmd":["exit","3"]}`},
	{"POST /containers/ended/start", ""},
	{"POST /containers/ended/wait", ""},
	{"POST /services/create", `{"Name":"web","Labels":{"a":"b"},"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishedPort":18082}]},
		"TaskTemplate":{"ContainerSpec":{"Image":"box:1"},"Placement":{"Constraints":["node.hostname==node2"]},
		"Networks":[{"Target":"app"}]}}`},
}

var questions = []string{
	"/version", "/info", "/swarm", "/nodes/node1", "/containers/json?all=1", "/containers/plain/json", "/containers/full/json",
	"/containers/unstarted/json", "/containers/ended/json", "/containers/no-such/json", "/networks", "/networks/app",
	"/networks/no-such", "/volumes", "/volumes/data", "/images/json", "/images/box:1/json", "/secrets/key", "/configs/conf",
	"/services?status=true", "/services/web", "/services/no-such", `/tasks?filters={"service":["web"]}`,
}

// answers makes objects through Docker's API, and returns the fields of all answers. It leaves both nodes paused, so
// that later services start no tasks.
func (s *site) answers(ctx context.Context) (fields, error) {
	if err := s.loadImage(ctx); err != nil {
		return nil, err
	}
	socket := filepath.Join(s.Nodes()[0].Dir, "run", "docker.sock")
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	defer transport.CloseIdleConnections()
	out, bodies := fields{}, map[string]string{}
	for _, r := range changes {
		status, body, err := ask(ctx, transport, r)
		if err != nil || status >= http.StatusBadRequest {
			return nil, cmp.Or(err, fmt.Errorf("%s: status %d: %s", r.line, status, body))
		}
		out[r.line+" status"], bodies[r.line] = fmt.Sprint(status), body
	}
	if err := s.shoal(ctx, "node1", "run -d --name far --node node2 --network app box:1"); err != nil {
		return nil, err
	}
	if err := s.settle(ctx); err != nil {
		return nil, err
	}
	for _, path := range questions {
		status, body, err := ask(ctx, transport, request{line: "GET " + path})
		if err != nil {
			return nil, err
		}
		out["GET "+path+" status"], bodies["GET "+path] = fmt.Sprint(status), body
	}
	ids, err := s.idMarks(ctx)
	if err != nil {
		return nil, err
	}
	for line, body := range bodies {
		var v any
		if json.Unmarshal([]byte(ids.Replace(body)), &v) == nil {
			out.add(line+" body", v)
		}
	}
	return out, s.shoal(ctx, "node1", "node update --availability pause node1", "node update --availability pause node2")
}

// settle waits until the managers know the last state of each task.
func (s *site) settle(ctx context.Context) error {
	return await(ctx, func() error {
		tasks, err := s.api.Tasks(ctx, &shoalv1.ListTasksRequest{All: true})
		running, ended := 0, 0
		for _, t := range tasks {
			switch t.GetStatus().GetState() {
			case "running":
				running++
			case "failed":
				ended++
			}
		}
		if err == nil && (running != 4 || ended != 1) {
			err = fmt.Errorf("%d tasks run and %d have failed, want 4 and 1", running, ended)
		}
		return err
	})
}

// idMarks replaces the random IDs of the cluster's objects by marks with their names.
func (s *site) idMarks(ctx context.Context) (*strings.Replacer, error) {
	_, networks, err1 := s.api.Networks(ctx)
	_, nodes, err2 := s.api.Nodes(ctx)
	tasks, err3 := s.api.Tasks(ctx, &shoalv1.ListTasksRequest{All: true})
	services, err4 := s.api.Services(ctx)
	secrets, err5 := s.api.Blobs(ctx, spec.KindSecret)
	configs, err6 := s.api.Blobs(ctx, spec.KindConfig)
	var pairs []string
	add := func(id, name string) {
		if id != name { // as of the network host
			pairs = append(pairs, id, idMark(strings.TrimSuffix(name, "."+id)))
		}
	}
	for _, names := range []client.Names{networks, nodes} {
		for id, name := range names {
			add(id, name)
		}
	}
	for _, t := range tasks {
		add(t.Id, t.Name)
	}
	for _, v := range services {
		add(v.Id, v.GetSpec().GetName())
	}
	for _, b := range append(secrets, configs...) {
		add(b.Id, b.Name)
	}
	return strings.NewReplacer(pairs...), errors.Join(err1, err2, err3, err4, err5, err6)
}

func ask(ctx context.Context, transport http.RoundTripper, r request) (status int, body string, _ error) {
	method, path, _ := strings.Cut(r.line, " ")
	req, err := http.NewRequestWithContext(ctx, method, "http://docker/v1.44"+path, strings.NewReader(r.body))
	if err != nil {
		return 0, "", err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return 0, "", fmt.Errorf("%s: %w", r.line, err)
	}
	b, err := io.ReadAll(resp.Body)
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return 0, "", fmt.Errorf("%s: %w", r.line, err)
	}
	return resp.StatusCode, string(b), nil
}

// loadImage gives both nodes the image box:1.
func (s *site) loadImage(ctx context.Context) error {
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-o", s.dir+"/", "./internal/tools/app")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build the image's program: %w\n%s", err, out)
	}
	program, err := os.ReadFile(filepath.Join(s.dir, "app"))
	if err != nil {
		return err
	}
	config := map[string]any{"Entrypoint": []string{"/app"}, "Cmd": []string{"serve"}}
	image, err := imagefile.New(runtime.GOARCH, config, imagefile.File{Name: "app", Mode: 0o755, Data: program})
	if err != nil {
		return err
	}
	archive, err := image.Archive("box:1")
	if err != nil {
		return err
	}
	file := filepath.Join(s.dir, "box.tar")
	if err := os.WriteFile(file, archive, 0o600); err != nil {
		return err
	}
	return errors.Join(s.shoal(ctx, "node1", "image load -i "+file), s.shoal(ctx, "node2", "image load -i "+file))
}
