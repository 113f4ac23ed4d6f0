package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestClients: programs that people run beside a swarm find in Shoal what they look for.
// SHOAL_CLIENTS names the directory with those that scripts/test clients builds.
func TestClients(t *testing.T) {
	dir := os.Getenv("SHOAL_CLIENTS")
	if dir == "" {
		t.Skip("Traefik's provider takes minutes to build: run make test-clients")
	}
	busybox := needContainers(t, "promtool")
	s := own(t, "cl", lab.Options{Nodes: 2, Managers: 1, Containers: true})
	web := build(t, "amd64", map[string]string{"whoami": bin + "/whoami", "bin/busybox": busybox, "bin/sh": busybox}, map[string]any{"Entrypoint": []string{"/whoami"}})
	image := web.archive(t, "web:1")
	for _, n := range []string{"node1", "node2"} {
		s.ok("node1", "shoal image load -i %s --node %s", image, n)
	}
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal svc create --name web --replicas 2 --replicas-max-per-node 1 --network app -p 8080:80 --label traefik.enable=true --label 'traefik.http.routers.web.rule=Host(`web.test`)' --label traefik.http.services.web.loadbalancer.server.port=80 web:1")
	socket := "unix://" + filepath.Join(s.Nodes()[0].Dir, "run/docker.sock")
	run := func(t *testing.T, name string, args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Env = append(os.Environ(), "DOCKER_HOST="+socket)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", name, err, out)
		}
		return string(out)
	}
	addrs := strings.Fields(s.ok("node1", "shoal run --rm --network app --entrypoint /bin/sh web:1 -c 'busybox nslookup tasks.web | busybox sed -n \"s/^Address.*: *\\(10\\.[0-9.]*\\)$/\\1/p\"'"))
	if len(addrs) != 2 {
		t.Fatalf("addresses of web's replicas: %v", addrs)
	}

	routes := func(t *testing.T, socket string) {
		var got struct {
			HTTP struct {
				Routers  map[string]struct{ Rule string }
				Services map[string]struct {
					LoadBalancer struct{ Servers []struct{ URL string } }
				}
			}
		}
		out := run(t, filepath.Join(dir, "traefik"), socket, "app")
		if err := json.Unmarshal([]byte(out), &got); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		var urls, want []string
		for _, x := range got.HTTP.Services["web"].LoadBalancer.Servers {
			urls = append(urls, x.URL)
		}
		for _, a := range addrs {
			want = append(want, "http://"+a+":80")
		}
		slices.Sort(urls)
		slices.Sort(want)
		if got.HTTP.Routers["web"].Rule != "Host(`web.test`)" || !slices.Equal(urls, want) {
			t.Errorf("Traefik would route to %v, want %v: %s", urls, want, out)
		}
	}
	t.Run("traefik", func(t *testing.T) { routes(t, socket) })

	discovers := func(t *testing.T, socket string) {
		for role, want := range map[string][]string{
			"tasks":    {`"__meta_dockerswarm_service_name": "web"`, `"__meta_dockerswarm_task_state": "running"`, `"__meta_dockerswarm_node_hostname": "node2"`, addrs[0], addrs[1]},
			"services": {`"__meta_dockerswarm_service_name": "web"`, `"__meta_dockerswarm_service_endpoint_port_publish_mode": "ingress"`},
			"nodes":    {`"__meta_dockerswarm_node_hostname": "node1"`, `"__meta_dockerswarm_node_manager_leader": "true"`, `"__meta_dockerswarm_node_role": "worker"`},
		} {
			conf := filepath.Join(t.TempDir(), "prometheus.yml")
			text := fmt.Sprintf("scrape_configs:\n- job_name: swarm\n  dockerswarm_sd_configs: [{host: %q, role: %s}]\n", socket, role)
			if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			out := run(t, "promtool", "check", "service-discovery", "--timeout=10s", conf, "swarm")
			for _, w := range want {
				if !strings.Contains(out, w) {
					t.Errorf("role %s: no %s in %s", role, w, out)
				}
			}
		}
	}
	t.Run("prometheus", func(t *testing.T) { discovers(t, socket) })

	t.Run("a worker's read-only socket", func(t *testing.T) {
		s.ok("node1", "shoal svc create --name finder --api read-only --constraint node.role==worker web:1")
		socket := fmt.Sprintf("unix:///proc/%d/root/var/run/docker.sock", s.running("finder")[0].Status.PID)
		routes(t, socket)
		discovers(t, socket)
		s.ok("node1", "shoal svc rm finder")
	})

	t.Run("prometheus on a worker", func(t *testing.T) {
		text := fmt.Sprintf("scrape_configs:\n- job_name: own\n  docker_sd_configs: [{host: %q}]\n",
			s.dockerCLI("node2").host)
		out := run(t, "promtool", "check", "service-discovery", "--timeout=10s", s.tempFile("prometheus.yml", text), "own")
		for _, want := range []string{
			`"__meta_docker_container_label_com_docker_swarm_service_name": "web"`, `"__meta_docker_network_name": "app"`,
		} {
			if err := contains(out, want); err != nil {
				t.Error(err)
			}
		}
		if strings.Contains(out, addrs[0]+":") == strings.Contains(out, addrs[1]+":") {
			t.Errorf("want one of the replicas %v: %s", addrs, out)
		}
	})

	t.Run("rollback", func(t *testing.T) {
		broken := build(t, "amd64", map[string]string{"bin/busybox": busybox, "bin/sh": busybox}, map[string]any{"Entrypoint": []string{"/bin/sh", "-c", "exit 1"}})
		for _, n := range []string{"node1", "node2"} {
			s.ok("node1", "shoal image load -i %s --node %s", broken.archive(t, "web:2"), n)
		}
		s.ok("node1", "shoal run -d --name c1 --network app -- sleep 1000")
		for _, order := range []string{"stop-first", "start-first"} {
			l := s.under("c1", 12, func() {
				run(t, "docker", "service", "update", "-d", "--replicas-max-per-node", "0", "--update-order", order, "--image", "web:2", "web")
				s.eventually(20*time.Second, func() error {
					if out := run(t, "docker", "service", "ps", "--format", "{{.Image}} {{.CurrentState}}", "web"); !strings.Contains(out, "web:2 Failed") {
						return fmt.Errorf("no task has failed: %s", out)
					}
					return nil
				})
				run(t, "docker", "service", "rollback", "-d", "web")
			})
			if l.Failed > 0 || l.OK < 400 {
				t.Errorf("%s: %d of %d requests failed during an update with a broken image, and back: %v", order, l.Failed, l.Requests, l.Errors)
			}
			s.eventually(20*time.Second, func() error {
				if out := run(t, "docker", "service", "ls", "--format", "{{.Image}} {{.Replicas}}"); !strings.HasPrefix(out, "web:1 2/2") {
					return fmt.Errorf("after a rollback: %s", out)
				}
				return nil
			})
		}
	})

	t.Run("docker-py", func(t *testing.T) {
		if out := run(t, "/usr/bin/python3", "testdata/clients.py"); strings.TrimSpace(out) != "ok" {
			t.Error(out)
		}
	})
}
