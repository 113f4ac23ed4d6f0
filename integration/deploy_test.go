package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// stackFile is one stack in a lab, and the directory with its files.
type stackFile struct {
	site
	name, dir string
}

// stackLab makes a lab of a manager and a worker, which both have the image box:1.
func stackLab(t *testing.T, name string, o lab.Options) site {
	needContainers(t)
	o.Nodes, o.Managers, o.Containers = 2, 1, true
	return withStackImage(t, own(t, name, o))
}

func withStackImage(t *testing.T, s site) site {
	busybox := needContainers(t)
	image := build(t, "amd64", map[string]string{"bin/busybox": busybox, "bin/sh": busybox}, map[string]any{"StopSignal": "SIGKILL"}).archive(t, "box:1")
	for _, n := range s.Nodes() {
		s.ok("node1", "shoal image load -i %s --node %s", image, n.Name)
	}
	return s
}

// inStack runs a subtest with a stack of its name.
func (s site) inStack(name string, test func(stackFile)) {
	s.T.Run(name, func(t *testing.T) {
		test(stackFile{site{t, s.Lab}, name, t.TempDir()})
	})
}

func (f stackFile) file(name, text string) string {
	f.Helper()
	path := filepath.Join(f.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		f.Fatal(err)
	}
	return path
}

// write writes the stack file. Its services can merge *web, a server that answers with its service's name.
func (f stackFile) write(format string, args ...any) {
	f.Helper()
	f.file("stack.yml", `x-quick: &quick {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}}
x-web: &web
  image: box:1
  environment: {NAME: "{{.Service.Name}}"}
  command: [sh, -c, "echo $$NAME >/tmp/index.html; exec busybox httpd -f -p 80 -h /tmp"]
  deploy: *quick
`+fmt.Sprintf(format, args...))
}

// deploy deploys the stack file, and wants an exit status and texts in the output.
func (f stackFile) deploy(flags string, code int, texts ...string) string {
	f.Helper()
	r := f.on("node1", words(fmt.Sprintf("shoal stack deploy --resolve-image never %s -c %s/stack.yml %s", flags, f.dir, f.name))...)
	out := r.out + r.err
	if r.code != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		f.Fatalf("deploy %s: exit status %d, want %d and %q:\n%s", flags, r.code, code, texts, out)
	}
	return out
}

// refused wants a deploy and its dry run to fail alike, and to change nothing.
func (f stackFile) refused(flags string, texts ...string) {
	f.Helper()
	objects := func() (all string) {
		for _, list := range []string{"net ls", "config ls", "svc ls"} {
			all += f.ok("node1", "shoal %s -q -f label=com.docker.stack.namespace=%s", list, f.name) + "\n"
		}
		return all + f.ok("node1", "shoal stack services --format '{{.Name}} {{.Ports}}' %s", f.name)
	}
	before := objects()
	if dry, out := f.deploy(flags+" --dry-run", 1, texts...), f.deploy(flags, 1, texts...); dry != out {
		f.Errorf("the dry run says\n%s\nand the deploy\n%s", dry, out)
	}
	if after := objects(); after != before {
		f.Errorf("a refused deploy changed\n%s\nto\n%s", before, after)
	}
}

// ids returns the IDs of a service's running tasks.
func (f stackFile) ids(service string) (ids []string) {
	f.Helper()
	for _, t := range f.running(f.name + "_" + service) {
		ids = append(ids, t.ID)
	}
	return ids
}

// keeps wants a service's tasks to be those of before.
func (f stackFile) keeps(service string, before []string) {
	f.Helper()
	if now := f.ids(service); len(now) == 0 || !slices.Equal(now, before) {
		f.Errorf("service %s has tasks %v, and had %v", service, now, before)
	}
}

// answers wants a service to answer at a published port.
func (f stackFile) answers(port int, service string) {
	f.Helper()
	f.eventually(slow(10*time.Second), func() error {
		if got, err := f.client("curl", "-sm2", fmt.Sprintf("http://172.30.0.1:%d/", port)); got != f.name+"_"+service {
			return fmt.Errorf("port %d answers %q (%v), want %s", port, got, err, service)
		}
		return nil
	})
}

// reads wants a file in the first replica of a service to have a content.
func (f stackFile) reads(service, path, want string) {
	f.Helper()
	if got := f.ok("node1", "shoal exec %s.1 busybox cat %s", service, path); got != want {
		f.Errorf("%s of %s is %q, want %q", path, service, got, want)
	}
}

// testDeploy: a deploy does what the file says, or nothing.
func testDeploy(t *testing.T, s site) {
	withStackImage(t, s)
	s.inStack("ports", deployPorts)
	s.inStack("versions", deployVersions)
}

// TestDeployPlans has the parts of a deploy that send no packet. The scenarios stack-* are their short form.
func TestDeployPlans(t *testing.T) {
	long(t)
	t.Parallel()
	s := stackLab(t, "dp", lab.Options{})
	s.inStack("refusals", deployRefusals)
	s.inStack("status", deployStatus)
	s.inStack("order", deployOrder)
	s.inStack("networks", deployNetworks)
}

func deployRefusals(f stackFile) {
	f.ok("node1", "shoal svc create -d --name outside --replicas 0 -p 8173:80 box:1")
	f.write(`services: {old: {<<: *web, ports: ["8172:80"]}}`)
	f.deploy("-d", 0)
	f.write(`services: {a: *web, new: {<<: *web, ports: ["8172:80", "8173:80"], networks: [fresh]}}
networks: {fresh: {}}
configs: {c: {content: x}}`)
	f.refused("--prune", "stack.yml:7: service refusals_new: port 8173/tcp is published by service outside")
	f.write(`services: {a: {<<: *web, networks: [one, two]}}
networks: {one: {ipam: {config: [{subnet: 10.88.0.0/24}]}}, two: {ipam: {config: [{subnet: 10.88.0.0/25}]}}}`)
	f.refused("", "overlaps 10.88.0.0/24")
	if out := f.deploy("", 1); strings.Contains(out, "no such network") {
		f.Errorf("an error follows from another: %s", out)
	}
	f.write("services: {old: *web}\nnetworks: {default: {internal: true, driver_opts: {encrypted: ''}}}")
	f.refused("", "network refusals_default differs from the file (internal: false -> true)")
	f.write("services: {a: *web, b: {<<: *web, depends_on: {a: {condition: service_completed_successfully}}}}")
	f.refused("", "is restarted whenever it ends")
	f.write("services: {OLD: *web}") // the managers refuse it beside old
	f.refused("", "names are the same in upper and lower case")
	f.deploy("--prune", 0, "Removing service refusals_old\nCreating service refusals_OLD")
}

// deployNetworks: both commands accept the networks that a swarm does, and agree on the result.
func deployNetworks(f stackFile) {
	needContainers(f.T, "docker")
	f.ok("node1", "shoal net create --internal closed")
	file := f.file("stack.yml", `version: "3.8"
x-idle: &idle {image: "box:1", deploy: {replicas: 0}}
services: {a: {<<: *idle, networks: [bridge]}, b: {<<: *idle, networks: [closed], ports: ["8191:80"]}, c: {<<: *idle, networks: [local, own]}}
networks:
  bridge: {external: true}
  closed: {external: true}
  local: {driver: bridge}
  own: {attachable: true, labels: {a: b}, driver_opts: {com.docker.network.driver.mtu: "1400"}, ipam: {config: [{subnet: 10.89.0.0/24}]}}`)
	f.deploy("--dry-run", 0, "network default stands in")
	f.ok("node1", "docker -H unix://%s/run/docker.sock stack deploy --resolve-image never -c %s networks", f.Nodes()[0].Dir, file)
	f.deploy("", 0, "Nothing has changed")
}

func deployPorts(f stackFile) {
	f.write(`services: {a: {<<: *web, ports: ["8181:80"]}, b: {<<: *web, ports: ["8182:80"]}}`)
	f.deploy("", 0)
	a, b := f.ids("a"), f.ids("b")
	f.write(`services: {a: {<<: *web, ports: ["8182:80"]}, b: {<<: *web, ports: ["8181:80"]}}`)
	f.deploy("--dry-run", 0, "takes port 8182/tcp from ports_b")
	f.deploy("", 0)
	f.answers(8182, "a")
	f.answers(8181, "b")
	f.keeps("a", a)
	f.keeps("b", b)

	// A successor that fails leaves its predecessor serving.
	f.write(`services: {b: {<<: *web, ports: ["8181:80"]}, c: {image: "box:1", command: [sh, -c, "exit 3"], ports: ["8182:80"], deploy: {restart_policy: {condition: none}}}}`)
	f.deploy("--prune", 1, "exit status 3", "not pruned, because the deploy failed: ports_a")
	f.answers(8182, "a")
	f.write(`services: {b: *web, c: {<<: *web, ports: ["8182:80"]}, d: {<<: *web, ports: ["8181:80"], volumes: ["data:/data"]}}
volumes: {data: {}}`)
	f.deploy("--prune", 0, "Moving port 8182/tcp from service ports_a to ports_c\nRemoving service ports_a")
	f.answers(8182, "c")
	f.answers(8181, "d")

	// A renamed service never writes to a volume beside its predecessor.
	f.write(`services: {b: *web, e: {<<: *web, ports: ["8181:80"], volumes: ["data:/data"]}}
volumes: {data: {}}`)
	f.deploy("--prune", 0, "Removing service ports_d\nCreating service ports_e")
	f.answers(8181, "e")
}

func deployStatus(f stackFile) {
	const file = `services:
  web: {<<: *web, %s deploy: {replicas: 2, update_config: {monitor: 1s, failure_action: %s}, rollback_config: {monitor: 100ms}}}`
	const fails = `command: [sh, -c, "exit 3"],`
	f.write(file, "", "pause")
	f.deploy("", 0)
	f.write(file, fails, "pause")
	f.deploy("", 1, "update paused")
	f.deploy("--dry-run", 0, "resumes: update paused")
	f.deploy("", 1, "update paused")
	f.ok("node1", "shoal svc rollback status_web") // the second deploy has kept the previous spec
	f.write(file, "", "pause")
	f.deploy("", 0, "Nothing has changed")
	f.write(file, fails, "rollback")
	f.deploy("", 1, "rolled back")
	f.write(file, "", "pause")
	f.deploy("", 0, "Nothing has changed")

	f.write(`services: {lost: {<<: *web, deploy: {placement: {constraints: [node.labels.none == 1]}}}}`)
	f.deploy("-d", 0)
	f.deploy("--timeout 2s", 1, "service status_lost is not ready after 2s", "0/1 running")
}

func deployVersions(f stackFile) {
	f.file("site", "one")
	f.file("pw", "first")
	f.write(`services: {web: {<<: *web, configs: [site], secrets: [pw], cap_add: [NET_ADMIN], tmpfs: [/a, /b]}, other: *web}
configs: {site: {file: ./site}}
secrets: {pw: {file: ./pw}}`)
	f.deploy("", 0)
	f.ok("node1", "shoal svc create --name reader --update-monitor 100ms --secret versions_pw box:1 busybox httpd -f")
	other := f.ids("other")
	f.file("site", "two")
	f.file("pw", "second")
	f.deploy("--dry-run", 0, "config versions_site: new version", "(replaces its tasks)")
	f.reads("versions_web", "/site", "one")
	f.deploy("", 0, "Updating config versions_site", "Updating service reader")
	f.reads("versions_web", "/site", "two")
	f.reads("versions_web", "/run/secrets/pw", "second")
	f.reads("reader", "/run/secrets/versions_pw", "second")
	f.keeps("other", other)
	f.deploy("", 0, "Nothing has changed")
	if got := f.ok("node1", "shoal config ls -f name=versions --format {{.Name}}"); got != "versions_site" {
		f.Errorf("configs: %s", got)
	}

	f.ok("node1", "shoal svc rollback versions_web")
	f.reads("versions_web", "/site", "one")
	web := f.ids("web")
	f.file("site", "one") // the versions that run are current again
	f.file("pw", "first")
	f.write(`services: {web: {<<: *web, configs: [site], secrets: [pw], cap_add: [CAP_NET_ADMIN], tmpfs: [/b, /a], pull_policy: never}, other: *web}
configs: {site: {file: ./site}}
secrets: {pw: {file: ./pw}}`)
	f.deploy("", 0)
	f.keeps("web", web)

	f.ok("node1", "shoal secret update versions_pw %s", f.file("pw", "third"))
	f.reads("versions_web", "/run/secrets/pw", "third")
	f.reads("reader", "/run/secrets/versions_pw", "third")
	f.deploy("", 0, "Nothing has changed")
	f.ok("node1", "shoal svc rm reader")
	versions := f.ok("node1", "shoal secret ls -q -f name=versions")
	f.ok("node1", "shoal stack rm versions")
	f.fails("node1", "no such secret", "shoal secret inspect %s", versions)
}

func deployOrder(f stackFile) {
	const file = `x-shared: &shared {image: "box:1", volumes: ["%s:/mnt"]}
services:
  app:
    <<: [*shared, *web]
    command: [sh, -c, "echo app%[2]d >>/mnt/log; exec busybox httpd -f"]
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    <<: *shared
    command: [sh, -c, "busybox sleep 1; test ! -e /mnt/broken && echo migrate%[2]d >>/mnt/log"]
    depends_on: {db: {condition: service_healthy}}
    deploy: {%[3]s restart_policy: {condition: none}}
  db:
    <<: [*shared, *web]
    command: [sh, -c, "busybox sleep 2; echo db >>/mnt/log; exec busybox httpd -f"]
    healthcheck: {test: [CMD, busybox, grep, db, /mnt/log], interval: 500ms, start_period: 1m}
  free: {<<: *web, labels: {v: "%[2]d"}}`
	logged := func(want string) {
		f.Helper()
		if b, err := os.ReadFile(filepath.Join(f.dir, "log")); strings.Join(strings.Fields(string(b)), " ") != want {
			f.Fatalf("the services logged %q (%v), want %s", b, err, want)
		}
	}
	f.write(file, f.dir, 1, "mode: replicated-job,")
	f.deploy("", 0, "Creating service order_db\nCreating service order_free\nCreating service order_migrate\nCreating service order_app")
	logged("db migrate1 app1")

	app, broken := f.ids("app"), f.file("broken", "")
	f.write(file, f.dir, 2, "mode: replicated-job,")
	f.deploy("", 1, "Updating service order_free", "not deployed because of depends_on order_migrate: order_app")
	f.deploy("-d", 1, "not deployed because of depends_on order_migrate: order_app")
	f.keeps("app", app)
	if err := os.Remove(broken); err != nil {
		f.Fatal(err)
	}
	f.deploy("", 0)
	logged("db migrate1 app1 migrate2 app2")

	f.ok("node1", "shoal svc rm order_migrate") // the same with a service that isn't restarted
	for version := 3; version <= 4; version++ {
		f.write(file, f.dir, version, "")
		f.deploy("", 0)
	}
	logged("db migrate1 app1 migrate2 app2 migrate3 app3 migrate4 app4")
}

// testStackRemovalWhileNodeIsDown: the stack is removed and deployed again, with the same subnet,
// while a node that is cut off still runs one of its tasks.
func testStackRemovalWhileNodeIsDown(t *testing.T, s site) {
	f := stackFile{withStackImage(t, s), "st", t.TempDir()}
	f.write(`services: {web: {<<: *web, ports: ["8080:80"], secrets: [pw], deploy: {<<: *quick, replicas: 2}}}
networks: {default: {ipam: {config: [{subnet: 10.88.0.0/24}]}}}
secrets: {pw: {file: %s}}`, f.file("pw", "x"))
	f.deploy("", 0)
	if err := f.Link("node2", false); err != nil {
		t.Fatal(err)
	}
	f.ok("node1", "shoal stack rm st")
	if left := f.ok("node1", "shoal net ls -q -f name=st_") + f.ok("node1", "shoal secret ls -q"); left != "" {
		t.Fatalf("left of the stack: %s", left)
	}
	f.deploy("", 0)
	web := f.ids("web")
	if err := f.Link("node2", true); err != nil {
		t.Fatal(err)
	}
	f.eventually(slow(time.Minute), func() error {
		if all := strings.Fields(f.ok("node1", "shoal ps -aq")); len(all) != 2 {
			return fmt.Errorf("tasks: %v", all)
		}
		if r := f.on("node2", "shoal", "doctor"); r.code != 0 {
			return fmt.Errorf("doctor: %s%s", r.out, r.err)
		}
		got, err := f.client("curl", "-sm2", "http://172.30.0.2:8080/")
		if got != "st_web" {
			return fmt.Errorf("node2 answers %q (%v)", got, err)
		}
		return nil
	})
	f.keeps("web", web)
	f.ok("node1", "shoal stack rm st")
	f.eventually(slow(20*time.Second), f.containersLeft)
}

// testDeployKeepsTasks: neither a new registry login nor a registry that is down replaces tasks.
func testDeployKeepsTasks(t *testing.T, r *registry) {
	needContainers(t, "docker")
	r.push(web(t, "amd64", "1"), "web", "1")
	f := stackFile{r.site, "st", t.TempDir()}
	file := f.file("stack.yml", fmt.Sprintf(`version: "3.8"
services: {web: {image: "%s/web:1", deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname == node2]}}}}`, safe))
	user := "env DOCKER_CONFIG=" + f.dir + " DOCKER_HOST=unix://" + filepath.Join(r.Nodes()[0].Dir, "run/docker.sock")
	login := func(password string) {
		t.Helper()
		if res := f.in(password, "node1", words(user+" shoal login -u ana --password-stdin "+safe)...); res.code != 0 {
			t.Fatal(res.err)
		}
	}
	login("geheim")
	f.ok("node1", "%s shoal stack deploy --with-registry-auth -c %s st", user, file)
	before := f.ids("web")
	login("other")
	if out := f.ok("node1", "%s shoal stack deploy --with-registry-auth -c %s st", user, file); out != "Updating service st_web" {
		t.Errorf("with a new login: %s", out)
	}
	f.keeps("web", before)

	// The manager has no copy of the image, so it can't learn the digest without a valid login.
	f.ok("node1", "%s docker stack deploy --with-registry-auth -c %s st", user, file)
	f.ok("node1", "%s shoal stack deploy -c %s st", user, file)
	f.keeps("web", before)
	if image := f.ok("node1", "%s docker service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Image}} st_web", user); !strings.Contains(image, "@sha256:") {
		t.Errorf("the image has lost its digest: %s", image)
	}
}

// testOldCopyOfATag: without its registry, a tag means a manager's copy. A service takes that copy only if
// it was loaded, or was pulled after the service got its image.
func testOldCopyOfATag(t *testing.T, r *registry) {
	needContainers(t, "docker")
	f, image := stackFile{r.site, "st", t.TempDir()}, plain+"/web:latest"
	file := f.file("stack.yml", fmt.Sprintf(`version: "3.8"
services: {web: {image: "%s", deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname == node2]}}}}`, image))
	deploy, docker := "shoal stack deploy -c "+file+" st", "env DOCKER_HOST=unix://"+filepath.Join(r.Nodes()[0].Dir, "run/docker.sock")+" docker"
	const cut = "ip route %s unreachable " + outsideAddr
	runs := func(version string) {
		t.Helper()
		if got := f.versions("st_web", 1); got["version "+version] != 1 {
			t.Fatalf("the service runs %v, want version %s", got, version)
		}
	}
	r.push(web(t, "amd64", "1"), "web", "latest")
	f.ok("node1", "shoal pull %s", image)
	r.push(web(t, "amd64", "2"), "web", "latest")
	f.ok("node1", "%s", deploy)
	before := f.ids("web")
	f.ok("node1", cut, "add")
	for _, c := range [][2]string{
		{deploy, "keeps the one that it has"},
		{"shoal svc update --image " + image + " st_web", "keeps the image that it has"},
		{docker + " stack deploy -c " + file + " st", "could not be accessed"},
		{docker + " service update -d --image " + image + " st_web", "could not be accessed"},
	} {
		if res := f.on("node1", words(c[0])...); res.code != 0 || !strings.Contains(res.err, c[1]) {
			t.Errorf("%s: exit status %d, %q, want a warning with %q", c[0], res.code, res.err, c[1])
		}
		f.keeps("web", before)
		runs("2")
	}

	f.ok("node1", cut, "del")
	r.push(web(t, "amd64", "3"), "web", "latest")
	f.ok("node1", "shoal pull %s", image)
	f.ok("node1", cut, "add")
	f.ok("node1", "%s", deploy)
	runs("3")

	f.ok("node1", "shoal image load -i %s", web(t, "amd64", "4").archive(t, image))
	f.ok("node1", "shoal svc update --force st_web")
	f.ok("node1", "%s", deploy)
	runs("4")
}
