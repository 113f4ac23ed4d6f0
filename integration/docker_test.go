package integration

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// answers serves the recorded answers of an engine, which are files named as its routes are.
func answers(t *testing.T, socket, dir string) {
	t.Helper()
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, filepath.Join(dir, filepath.Base(r.URL.Path)+".json"))
	})}
	go func() { _ = srv.Serve(l) }()
	t.Cleanup(func() { srv.Close() })
}

// TestDockerCommand types what users of Docker Swarm type, with Docker's own command, at the
// socket of a manager, and at that of a worker.
func TestDockerCommand(t *testing.T) {
	long(t)
	t.Parallel()
	busybox := needContainers(t, "docker", "script")
	s := withRegistry(t, "dk", lab.Options{Nodes: 2, Managers: 1})
	web := build(t, "amd64", map[string]string{"whoami": bin + "/whoami", "bin/busybox": busybox, "bin/sh": busybox}, map[string]any{"Entrypoint": []string{"/whoami"}})
	image := web.archive(t, "web:1")
	for _, n := range []string{"node1", "node2"} {
		s.ok("node1", "shoal image load -i %s --node %s", image, n)
	}
	dir := t.TempDir()
	typed := func(node int, stdin, name string, args ...string) (string, error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), slow(time.Minute))
		defer cancel()
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Env = append(os.Environ(), "DOCKER_HOST=unix://"+filepath.Join(s.Nodes()[node].Dir, "run/docker.sock"), "DOCKER_CONFIG="+dir)
		var out bytes.Buffer
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &out
		err := cmd.Run()
		return strings.TrimSpace(out.String()), err
	}
	in := func(node int, stdin string, args ...string) (string, error) {
		t.Helper()
		return typed(node, stdin, "docker", args...)
	}
	docker := func(want string, args ...string) string {
		t.Helper()
		out, err := in(0, "", args...)
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("docker %s: %v: %s\nwant %q", strings.Join(args, " "), err, out, want)
		}
		return out
	}
	refused := func(want string, args ...string) {
		t.Helper()
		if out, err := in(0, "", args...); err == nil || !strings.Contains(out, want) {
			t.Errorf("docker %s: %v: %s\nwant a refusal with %q", strings.Join(args, " "), err, out, want)
		}
	}
	file := func(name, text string) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}

	docker("1.47", "version", "--format", "{{.Server.APIVersion}}")
	docker("active true", "info", "--format", "{{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}}")
	docker("node1 Leader", "node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")
	docker("node2", "node", "update", "--label-add", "zone=a", "--availability", "drain", "node2")
	docker("map[zone:a] drain", "node", "inspect", "--format", "{{.Spec.Labels}} {{.Spec.Availability}}", "node2")
	docker("node2", "node", "update", "--availability", "active", "node2")

	docker("", "network", "create", "-d", "overlay", "--subnet", "10.77.0.0/24", "app")
	docker("10.77.0.0/24 swarm", "network", "inspect", "--format", "{{(index .IPAM.Config 0).Subnet}} {{.Scope}}", "app")
	refused("already exists", "network", "create", "-d", "overlay", "app")
	docker("", "network", "create", "-d", "overlay", "--opt", "encrypted", "dark")
	docker("map[encrypted:]", "network", "inspect", "--format", "{{.Options}}", "dark")

	docker("", "service", "create", "-d", "--name", "web", "--network", "app", "--replicas", "2", "--env", "A=1", "web:1")
	running := func(name, want string) {
		t.Helper()
		s.eventually(slow(20*time.Second), func() error {
			if out, err := in(0, "", "service", "ls", "--filter", "name="+name, "--format", "{{.Name}} {{.Replicas}}"); err != nil || out != name+" "+want {
				return fmt.Errorf("%v: %s, want %s", err, out, want)
			}
			return nil
		})
	}
	running("web", "2/2")
	docker("pause []", "service", "inspect", "--format", "{{.Spec.UpdateConfig.FailureAction}} [{{.Spec.UpdateConfig.Order}}]", "web")
	docker("Running", "service", "ps", "--filter", "desired-state=running", "web")
	docker("", "service", "scale", "-d", "web=1")
	running("web", "1/1")
	docker("", "service", "update", "-d", "--env-add", "B=2", "--label-add", "x=y", "web")
	docker("map[x:y] true", "service", "inspect", "--format", `{{.Spec.Labels}} {{with .Spec.TaskTemplate.ContainerSpec.Env}}{{$e := join . " "}}{{or (eq $e "A=1 B=2") (eq $e "B=2 A=1")}}{{end}}`, "web") // in any order
	docker("", "service", "rollback", "-d", "web")
	docker("[A=1] map[]", "service", "inspect", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Env}} {{.Spec.Labels}}", "web")
	refused("service nosuch not found", "service", "rm", "nosuch")

	docker("", "service", "create", "-d", "--name", "say", "--network", "app", "--constraint", "node.hostname==node1", "--entrypoint", "/bin/sh", "web:1", "-c", "echo hello; while :; do busybox sleep 1; done")
	running("say", "1/1")
	docker("hello", "service", "logs", "say")
	id := docker("", "ps", "-q", "--filter", "name=say")
	if out, err := in(0, "typed", "exec", "-i", id, "/bin/busybox", "cat"); err != nil || out != "typed" {
		t.Errorf("exec -i: %v: %q", err, out)
	}
	docker("uid=0", "exec", id, "/bin/busybox", "id")
	if _, err := in(0, "", "exec", id, "/bin/sh", "-c", "exit 7"); err == nil || err.Error() != "exit status 7" {
		t.Errorf("exec of what ends with 7: %v", err)
	}

	// Containers that docker itself makes.
	if out, err := in(0, "typed", "run", "--rm", "-i", "-e", "A=1", "-v", "kept:/kept", "--entrypoint", "/bin/sh", "web:1", "-c", "cat; echo $A; exit 5"); err == nil || err.Error() != "exit status 5" || out != "typed1" {
		t.Errorf("run: %v: %q", err, out)
	}
	if out, err := in(0, "", "run", "--rm", "--entrypoint", "/nosuch", "web:1"); err == nil || err.Error() != "exit status 127" {
		t.Errorf("run of what is not there: %v: %q", err, out)
	}
	refused("No such container: x", "run", "--pid", "container:x", "web:1")
	docker("", "create", "--name", "made", "-p", "8099:80", "--restart", "always", "web:1", "-http", ":80")
	docker("Created", "ps", "-a", "--filter", "name=made", "--format", "{{.Status}}")
	docker("made", "start", "made")
	docker("0.0.0.0:8099", "port", "made", "80")
	docker("", "cp", file("copied", "text"), "made:/etc/copied")
	docker("text", "exec", "made", "/bin/busybox", "cat", "/etc/copied")
	docker("made", "stats", "--no-stream", "--format", "{{.Name}}")
	docker("Local Volumes", "system", "df")
	refused("is already in use by container", "create", "--name", "made", "web:1")
	docker("made", "rm", "-f", "made")
	docker("kept", "volume", "prune", "-af")
	docker("", "tag", "web:1", "named:2")
	docker("", "save", "-o", filepath.Join(dir, "named.tar"), "named:2")
	docker("named:2", "rmi", "named:2")
	docker("named:2", "load", "-i", filepath.Join(dir, "named.tar"))
	docker("named:2", "rmi", "named:2")

	// Terminals: of the client's size, also when that changes.
	out, err := typed(0, "", "script", "-qec", `stty rows 33 cols 101
		(until docker exec `+id+` /bin/busybox test -e /tmp/on; do sleep 0.1; done; stty rows 40 cols 90 </dev/tty) &
		docker exec -it `+id+` /bin/sh -c 'busybox stty size; >/tmp/on; until [ "$(busybox stty size)" = "40 90" ]; do busybox sleep 0.1; done; echo resized; exit 4'`, "/dev/null")
	if err == nil || err.Error() != "exit status 4" || !strings.Contains(out, "33 101") || !strings.Contains(out, "resized") {
		t.Errorf("exec -it: %v: %q", err, out)
	}

	// Containers of their own: what one command has done is there for the next.
	s.ok("node1", "shoal run -d --name box --network app --entrypoint /bin/sh web:1 -c 'trap \"exit 3\" TERM; while :; do busybox sleep 0.1; done'")
	cat := s.ok("node1", "shoal run -d -i --name cat --node node2 --entrypoint /bin/busybox web:1 head -n 1")
	// The end of its input detaches the client, perhaps before the program has answered.
	if out, err := in(0, "typed\n", "attach", cat); err != nil {
		t.Errorf("attach: %v: %q", err, out)
	}
	docker("0", "wait", cat)
	docker("typed", "logs", cat)
	if out, err := in(0, "again", "start", "-ai", cat); err != nil || out != "again" {
		t.Errorf("start -ai: %v: %q", err, out)
	}
	docker(cat, "rm", cat)
	docker("box", "stop", "box")
	docker("exited 3", "inspect", "--format", "{{.State.Status}} {{.State.ExitCode}}", "box")
	refused("is not running", "exec", "box", "/bin/busybox", "id")
	refused("is not running", "kill", "box")
	docker("box", "start", "box")
	docker("uid=0", "exec", "box", "/bin/busybox", "id")
	docker("box", "restart", "-t", "0", "box")
	docker("uid=0", "exec", "box", "/bin/busybox", "id")
	docker("", "rename", "box", "chest")
	docker("", "network", "create", "-d", "overlay", "side")
	docker("", "network", "connect", "--alias", "lid", "side", "chest")
	docker("app side", "inspect", "--format", "{{range $k, $v := .NetworkSettings.Networks}}{{$k}} {{end}}", "chest")
	docker("", "network", "disconnect", "side", "chest")
	refused("is not connected to network side", "network", "disconnect", "side", "chest")
	docker("side", "network", "prune", "--force")
	refused("container is running", "rm", "chest")
	docker("chest", "kill", "chest")
	docker("137", "wait", "chest")
	docker("Deleted Containers", "system", "prune", "--force")
	refused("No such container: chest", "stop", "chest")

	s.push(web, "web", "2")
	docker("Downloaded newer image for "+plain+"/web:2", "pull", plain+"/web:2")
	docker(plain+"/web:2", "images", "--format", "{{.Repository}}:{{.Tag}}")
	refused("is not in registry", "pull", plain+"/nosuch:1")
	docker(plain+"/web:2", "image", "rm", plain+"/web:2")
	refused("No such image", "image", "rm", plain+"/web:2")
	docker("Total reclaimed space", "image", "prune", "--force")

	// A stack, which is deployed again and again, and whose unchanged tasks stay.
	file("pw", "hunter2\n")
	stack := file("shop.yml", `version: "3.8"
services:
  web:
    image: web:1
    environment: [GREETING=hello]
    networks: [back]
    secrets: [pw]
    configs: [site]
    volumes: [data:/data]
    deploy: {replicas: 2}
networks: {back: {}}
volumes: {data: {}}
secrets: {pw: {file: ./pw}}
configs: {site: {file: ./pw}}
`)
	docker("", "stack", "deploy", "-c", stack, "shop")
	running("shop_web", "2/2")
	tasks := docker("shop_web.1", "stack", "ps", "--format", "{{.ID}} {{.Name}}", "shop")
	docker("", "stack", "deploy", "-c", stack, "shop")
	running("shop_web", "2/2")
	if now := docker("", "stack", "ps", "--format", "{{.ID}} {{.Name}}", "shop"); now != tasks {
		t.Errorf("an unchanged stack was deployed again: tasks were\n%s\nand are\n%s", tasks, now)
	}
	// Either command goes on with what the other has made.
	if out := s.ok("node1", "shoal stack deploy -c %s shop", stack); !strings.Contains(out, "Nothing has changed") {
		t.Errorf("the stack is deployed with Shoal's own command: %s", out)
	}
	if now := docker("", "stack", "ps", "--format", "{{.ID}} {{.Name}}", "shop"); now != tasks {
		t.Errorf("Shoal's own command replaced tasks: they were\n%s\nand are\n%s", tasks, now)
	}
	more := file("more.yml", "services:\n  web: {environment: [GREETING=hi]}\n  api: {image: 'web:1', networks: [back]}\n")
	if out := s.ok("node1", "shoal stack deploy --dry-run -c %s -c %s shop", stack, more); !strings.Contains(out, "task.env.GREETING changes") || !strings.Contains(out, "shop_api") {
		t.Errorf("dry run: %s", out)
	}
	s.ok("node1", "shoal stack deploy -q -c %s -c %s shop", stack, more)
	if out := s.ok("node1", "shoal stack services --format '{{.Name}} {{.Replicas}}' shop"); out != "shop_api 1/1\nshop_web 2/2" {
		t.Errorf("services: %s", out)
	}
	s.ok("node1", "shoal stack deploy -q --prune -c %s shop", stack)
	if out := s.ok("node1", "shoal stack ls --format '{{.Name}} {{.Services}}'"); out != "shop 1" {
		t.Errorf("stacks after --prune: %s", out)
	}
	s.ok("node1", "shoal stack rm -d shop")
	s.ok("node1", "shoal stack deploy -q -c %s shop", stack) // at once, while the tasks end
	docker("", "stack", "rm", "shop")
	docker("", "stack", "deploy", "-c", stack, "shop") // at once, while the tasks end
	running("shop_web", "2/2")
	docker("", "stack", "rm", "shop")

	// What a swarm of dockerd has comes here, but for what exists.
	engine := filepath.Join(dir, "engine")
	answers(t, engine, "../internal/feature/stack/testdata/swarm")
	if out := s.ok("node1", "shoal import --from unix://%s", engine); !strings.Contains(out, "labels.disk: - -> ssd") || !strings.Contains(out, "shoal secret create pw FILE") || s.on("node1", "shoal", "config", "inspect", "tmpl").code == 0 {
		t.Errorf("import without --apply: %s", out)
	}
	s.ok("node1", "shoal secret create pw %s", filepath.Join(dir, "pw"))
	if r := s.on("node1", "shoal", "import", "--from", "unix://"+engine, "--apply", "-d"); r.code != 1 || !strings.Contains(r.err, "1 object was skipped") || !strings.Contains(r.err, "skipped service gpu") {
		t.Errorf("import --apply: exit status %d: %s", r.code, r.err)
	}
	docker("map[disk:ssd zone:a]", "node", "inspect", "--format", "{{.Spec.Labels}}", "node1")
	docker("golang", "config", "inspect", "--format", "{{.Spec.Templating.Name}}", "tmpl")
	docker("[{volume data /data", "service", "inspect", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Mounts}}", "db")
	docker("encrypted", "network", "inspect", "--format", "{{.Options}}", "dark")
	s.ok("node1", "shoal svc rm db plain hidden")
	s.ok("node1", "shoal stack rm shop")

	if out, err := in(1, "", "service", "ls"); err == nil || !strings.Contains(out, "not a swarm manager") {
		t.Errorf("at a worker: %v: %s", err, out)
	}
	if out, err := in(1, "", "ps", "--format", "{{.Names}}"); err != nil {
		t.Errorf("containers of a worker: %v: %s", err, out)
	}

	// The node leaves, and joins again with the command that the manager prints.
	docker("promoted to a manager", "node", "promote", "node2")
	docker("node2 Reachable", "node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")
	docker("demoted", "node", "demote", "node2")
	refused("last working manager", "node", "demote", "node1")
	refused("--force", "node", "rm", "node2")
	docker("node2", "node", "update", "--availability", "drain", "node2")
	if out, err := in(1, "", "swarm", "leave"); err != nil || !strings.Contains(out, "left the swarm") {
		t.Errorf("swarm leave: %v: %s", err, out)
	}
	lines := strings.Split(docker("docker swarm join --token", "swarm", "join-token", "worker"), "\n")
	join := strings.Fields(lines[len(lines)-1])
	if out, err := in(1, "", join[1:]...); err != nil || !strings.Contains(out, "joined a swarm as a worker") {
		t.Errorf("%s: %v: %s", join, err, out)
	}
	docker("node2", "node", "ls", "--format", "{{.Hostname}}")
	docker("node2", "node", "rm", "--force", "node2")
	refused("no unlock key is set", "swarm", "unlock-key")
	refused("already part of a swarm", "swarm", "init")
	refused("--force", "swarm", "leave")
	docker("left the swarm", "swarm", "leave", "--force")
	docker("", "swarm", "init", "--advertise-addr", s.Nodes()[0].Addr.String(), "--autolock")
	docker("SHOALKEY-1-", "swarm", "unlock-key", "--quiet")
}
