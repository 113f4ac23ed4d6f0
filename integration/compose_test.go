package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/lab"
)

// forClients starts one manager with the image box:1.
func forClients(t *testing.T, name string) (dir string, d dockerCLI) {
	t.Helper()
	if dir = os.Getenv("SHOAL_CLIENTS"); dir == "" {
		t.Skip("the clients are installed by make test-clients")
	}
	needContainers(t)
	s := own(t, name, lab.Options{Nodes: 1, Containers: true})
	s.loadBox("node1")
	return dir, s.dockerCLI("node1")
}

const shopProject = `
services:
  db:
    image: box:1
    hostname: db-%s
    ports: ["127.0.0.1:8080:80"]
    volumes: ["data:/v"]
    networks: [back]
    healthcheck: {test: [CMD, busybox, wget, -qO-, "http://127.0.0.1/"], interval: 200ms}
  job:
    image: box:1
    profiles: [job]
    command: [sh, -c, "busybox wget -qO- http://db/; exit 3"]
    networks: [default, back]
    depends_on: {db: {condition: service_healthy}}
networks: {back: {}}
volumes: {data: {}}
`

// TestCompose: Compose 2 starts, changes and removes a project.
func TestCompose(t *testing.T) {
	dir, d := forClients(t, "cp")
	program := filepath.Join(dir, "conda/bin/docker-compose")
	if _, err := os.Stat(program); err != nil {
		t.Skip("Compose 2 isn't installed: install micromamba, with which make test-clients gets it from conda-forge")
	}
	compose := func(version, line string, status int) string {
		t.Helper()
		file := d.tempFile("compose.yml", fmt.Sprintf(shopProject, version))
		out, err := d.program("", append([]string{program, "-p", "shop", "-f", file}, words(line)...)...)
		if (err == nil) != (status == 0) || err != nil && err.Error() != fmt.Sprint("exit status ", status) {
			t.Fatalf("compose %s: %v, want status %d: %s", line, err, status, out)
		}
		return out
	}
	if err := contains(compose("1", "--profile job up --exit-code-from job", 3), "db-1"); err != nil {
		t.Error(err)
	}
	compose("1", "up -d --wait", 0)
	compose("1", "exec -T db busybox touch /v/kept", 0)
	before := d.must("ps -q")
	compose("1", "up -d --wait", 0)
	d.prints(before, "ps -q")

	// The new container is created while the old one has the port.
	compose("2", "up -d --wait", 0)
	if got := d.ok("node1", "curl -s http://127.0.0.1:8080/"); !strings.Contains(got, "db-2") {
		t.Errorf("after a change, the port answers %s", got)
	}
	compose("2", "exec -T db busybox ls /v/kept", 0)
	compose("2", "run --rm -T job", 3)
	compose("2", "restart db", 0)
	compose("2", "--profile job down -v", 0)
	for _, list := range []string{"ps -aq", "volume ls -q", "network ls -q -f name=shop"} {
		d.prints("", "%s", list)
	}
}

const playbook = `
- hosts: localhost
  gather_facts: false
  vars: {ansible_python_interpreter: /usr/bin/python3}
  collections: [community.docker]
  tasks:
    - docker_swarm: {state: present, task_history_retention_limit: 3}
    - docker_network: {name: front, labels: {by: ansible}, ipam_config: [{subnet: 10.77.0.0/24}]}
    - docker_network: {name: app, driver: overlay, attachable: true}
    - docker_volume: {name: data, labels: {by: ansible}}
    - docker_secret: {name: pw, data: hunter2}
    - docker_container:
        name: web
        image: box:1
        env: {A: b}
        volumes: ["data:/v"]
        tmpfs: ["/run"]
        ports: ["127.0.0.1:8080:80"]
        networks: [{name: front, aliases: [www], ipv4_address: 10.77.0.9}, {name: app}]
        ulimits: ["nofile:500:600"]
        memory: 64M
        init: true
        restart_policy: unless-stopped
        stop_timeout: 3
    - docker_container_exec: {container: web, command: busybox true}
      changed_when: false
    - docker_swarm_service: {name: api, image: "box:1", networks: [app], replicas: 1, secrets: [{secret_name: pw}]}
    - docker_prune: {containers: true, containers_filters: {until: 24h}, images: true}
      changed_when: false
`

// TestAnsible: Ansible's modules make what a playbook asks for, and then find nothing to change.
func TestAnsible(t *testing.T) {
	_, d := forClients(t, "an")
	file := d.tempFile("play.yml", playbook)
	for _, want := range []string{"changed=7 ", "changed=0 "} {
		out, err := d.program("", "ansible-playbook", "--diff", "-c", "local", "-i", "localhost,", file)
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("%v, want %s: %s", err, want, out)
		}
	}
	d.prints("10.77.0.9", "inspect -f {{.NetworkSettings.Networks.front.IPAddress}} web")
}
