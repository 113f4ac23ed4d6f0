package stack

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/internal/feature/docker"
)

var record = flag.Bool("record", false, "write what Docker's own command posts for the files in testdata")

// posted is what 'docker stack deploy' sends for a file.
type posted struct {
	Networks []network.CreateRequest
	Secrets  []swarm.SecretSpec
	Configs  []swarm.ConfigSpec
	Services []swarm.ServiceSpec
}

func (p *posted) sort() {
	slices.SortFunc(p.Networks, func(a, b network.CreateRequest) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(p.Secrets, func(a, b swarm.SecretSpec) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(p.Configs, func(a, b swarm.ConfigSpec) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(p.Services, func(a, b swarm.ServiceSpec) int { return strings.Compare(a.Name, b.Name) })
}

// fitNetworks replaces the networks that only a swarm has, as Shoal's Docker API does.
func (p *posted) fitNetworks() {
	for i, s := range p.Services {
		t := &p.Services[i].TaskTemplate
		t.Networks, _ = docker.FitAttachments(t.Networks, len(s.EndpointSpec.Ports) > 0, func(name string) (bool, bool) {
			j := slices.IndexFunc(p.Networks, func(n network.CreateRequest) bool { return n.Name == name })
			return j >= 0, false
		})
	}
}

// shell are the variables of who deploys.
var shell = map[string]string{"EMAIL": "ops@example.com", "FROM_SHELL": "a shell", "TOKEN": "t0ken"}

// listen takes what a client posts. It has every network, secret and config that is asked for.
func listen(t *testing.T, socket string) (*posted, *sync.Mutex) {
	t.Helper()
	var mu sync.Mutex
	got := &posted{}
	answer := func(w http.ResponseWriter, code int, v any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(code)
		_ = json.NewEncoder(w).Encode(v)
	}
	id := map[string]string{"ID": "x", "Id": "x"}
	mux := http.NewServeMux()
	take := func(what string, into func(r *http.Request) error) {
		mux.HandleFunc("POST /v1.47/"+what+"/create", func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			if err := into(r); err != nil {
				answer(w, http.StatusBadRequest, map[string]string{"message": err.Error()})
				return
			}
			answer(w, http.StatusCreated, id)
		})
	}
	take("networks", func(r *http.Request) error {
		got.Networks = append(got.Networks, network.CreateRequest{})
		return json.NewDecoder(r.Body).Decode(&got.Networks[len(got.Networks)-1])
	})
	take("secrets", func(r *http.Request) error {
		got.Secrets = append(got.Secrets, swarm.SecretSpec{})
		return json.NewDecoder(r.Body).Decode(&got.Secrets[len(got.Secrets)-1])
	})
	take("configs", func(r *http.Request) error {
		got.Configs = append(got.Configs, swarm.ConfigSpec{})
		return json.NewDecoder(r.Body).Decode(&got.Configs[len(got.Configs)-1])
	})
	take("services", func(r *http.Request) error {
		got.Services = append(got.Services, swarm.ServiceSpec{})
		return json.NewDecoder(r.Body).Decode(&got.Services[len(got.Services)-1])
	})
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.47")
		w.Header().Set("Ostype", "linux")
	})
	mux.HandleFunc("GET /v1.47/info", func(w http.ResponseWriter, r *http.Request) {
		answer(w, 200, map[string]any{"Swarm": map[string]any{"ControlAvailable": true, "LocalNodeState": "active"}})
	})
	mux.HandleFunc("GET /v1.47/networks/{name}", func(w http.ResponseWriter, r *http.Request) {
		answer(w, 200, map[string]string{"Name": r.PathValue("name"), "Id": "x", "Scope": "swarm"})
	})
	// Those that a service names are there; whether one is there already is asked by name.
	for _, kind := range []string{"secrets", "configs"} {
		mux.HandleFunc("GET /v1.47/"+kind, func(w http.ResponseWriter, r *http.Request) {
			var f struct{ Name map[string]bool }
			_ = json.Unmarshal([]byte(r.FormValue("filters")), &f)
			list := []any{}
			for n := range f.Name {
				list = append(list, map[string]any{"ID": "id-" + n, "Spec": map[string]string{"Name": n}})
			}
			answer(w, 200, list)
		})
	}
	mux.HandleFunc("GET /v1.47/services", func(w http.ResponseWriter, r *http.Request) { answer(w, 200, []any{}) })
	mux.HandleFunc("GET /v1.47/networks", func(w http.ResponseWriter, r *http.Request) { answer(w, 200, []any{}) })
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		answer(w, 404, map[string]string{"message": "not found"})
	})
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { s.Close() })
	return got, &mu
}

func stackFiles(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("testdata/*.yml")
	if err != nil || len(files) < 20 {
		t.Fatalf("%d stack files, want 20 or more: %v", len(files), err)
	}
	return files
}

// here is the folder that binds of the files count from, which differs from machine to machine.
func here(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestRecord writes what Docker's own command posts, with -record.
func TestRecord(t *testing.T) {
	if !*record {
		t.Skip("only with -record")
	}
	for _, file := range stackFiles(t) {
		socket := filepath.Join(t.TempDir(), "s")
		got, mu := listen(t, socket)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, "docker", "stack", "deploy", "--detach=true", "--resolve-image", "never", "-c", file, "shop")
		cmd.Env = []string{"DOCKER_HOST=unix://" + socket, "DOCKER_CONFIG=" + t.TempDir(), "HOME=/root", "PATH=" + os.Getenv("PATH")}
		for k, v := range shell {
			cmd.Env = append(cmd.Env, k+"="+v)
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", file, err, out)
			continue
		}
		mu.Lock()
		got.sort()
		b, err := json.MarshalIndent(got, "", " ")
		mu.Unlock()
		if err != nil {
			t.Fatal(err)
		}
		text := strings.ReplaceAll(string(b), here(t), "HERE") + "\n"
		if err := os.WriteFile(strings.TrimSuffix(file, ".yml")+".json", []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// TestAsDocker holds what a file asks for against what Docker's own command posts for it: in
// Shoal's words both have to be the same, or a stack's tasks would be replaced when the other
// command deploys it.
func TestAsDocker(t *testing.T) {
	for _, file := range stackFiles(t) {
		t.Run(filepath.Base(file), func(t *testing.T) {
			b, err := os.ReadFile(strings.TrimSuffix(file, ".yml") + ".json")
			if err != nil {
				t.Fatal(err)
			}
			var want posted
			if err := json.Unmarshal([]byte(strings.ReplaceAll(string(b), "HERE", here(t))), &want); err != nil {
				t.Fatal(err)
			}
			want.fitNetworks()
			f, err := Load(t.Context(), Options{Files: []string{file}, Env: shell})
			if err != nil {
				t.Fatal(err)
			}
			objects, err := f.Objects("shop")
			if err != nil {
				t.Fatal(err)
			}
			got := postedOf(objects)
			got.sort()
			if g, w := inShoal(t, got), inShoal(t, want); g != w {
				gl, wl := strings.Split(g, "\n"), strings.Split(w, "\n")
				i := 0
				for i < min(len(gl), len(wl)) && gl[i] == wl[i] {
					i++
				}
				t.Errorf("%s differs from what Docker posts in line %d:\n%s\nDocker:\n%s", file, i+1,
					strings.Join(gl[max(0, i-3):min(len(gl), i+4)], "\n"), strings.Join(wl[max(0, i-3):min(len(wl), i+4)], "\n"))
			}
		})
	}
}

// postedOf returns what Docker's command would post for objects.
func postedOf(objects *Objects) posted {
	got := posted{Networks: objects.Networks}
	for _, b := range objects.Blobs {
		a := swarm.Annotations{Name: b.Name, Labels: b.Labels}
		var driver *swarm.Driver
		if b.Template != "" {
			driver = &swarm.Driver{Name: b.Template}
		}
		if b.Kind == "secret" {
			got.Secrets = append(got.Secrets, swarm.SecretSpec{Annotations: a, Data: b.Data, Templating: driver})
		} else {
			got.Configs = append(got.Configs, swarm.ConfigSpec{Annotations: a, Data: b.Data, Templating: driver})
		}
	}
	for _, s := range objects.Services {
		got.Services = append(got.Services, s.Spec)
	}
	return got
}

// inShoal is what is asked for in Shoal's words, as text. IDs are the managers' matter.
func inShoal(t *testing.T, p posted) string {
	t.Helper()
	var b strings.Builder
	write := func(v any) {
		e := json.NewEncoder(&b)
		e.SetIndent("", " ")
		if err := e.Encode(v); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range p.Networks {
		req, err := docker.ToNetwork(n)
		if err != nil {
			t.Fatal(err)
		}
		write(req)
	}
	for _, s := range p.Secrets {
		fmt.Fprintf(&b, "%s %v %q %s\n", s.Name, s.Labels, s.Data, cmp.Or(s.Templating, &swarm.Driver{}).Name)
	}
	for _, c := range p.Configs {
		fmt.Fprintf(&b, "%s %v %q %s\n", c.Name, c.Labels, c.Data, cmp.Or(c.Templating, &swarm.Driver{}).Name)
	}
	for _, s := range p.Services {
		for _, r := range s.TaskTemplate.ContainerSpec.Secrets {
			r.SecretID = ""
		}
		for _, r := range s.TaskTemplate.ContainerSpec.Configs {
			r.ConfigID = ""
		}
		sp, _, err := docker.ToServiceSpec(s)
		if err != nil {
			t.Fatal(err)
		}
		if err := sp.Validate(); err != nil {
			t.Error(err)
		}
		write(sp)
	}
	return b.String()
}
