package integration

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// teamStack is the stack of a team. Its argument is more lines of the service.
const teamStack = `services:
  web:
    image: box:1
    command: [sh, -c, "echo started; exec /bin/whoami"]
    stop_grace_period: 1s
    environment: {PASSWORD: hunter2}
    secrets: [key]
    deploy: {placement: {constraints: [node.role==worker]}}
%s
secrets:
  key: {file: ./key.txt}
`

// testUsers: laptops outside of the cluster work with each role, until their user is removed.
func testUsers(t *testing.T, s site) {
	busybox := needContainers(t, "docker", "curl")
	s.loadBox("node1")
	team, viewer := s.invite("shop-team", "--role deploy --stack shop"), s.invite("vera", "--role view")
	admin := s.invite("ada", "--role admin")

	invitation := s.ok("node1", "shoal user update -q --invite vera")
	viewer.must("shoal context add second %s", invitation)
	viewer.refuses("was used before", "shoal context add third %s", invitation)
	viewer.refuses("has expired", "shoal context add third %s", s.ok("node1", "shoal user create -q --expires 1ms late"))

	for _, l := range []laptop{team, admin} {
		l.file("key.txt", "s3cr3t-value")
		l.file("shop.yml", fmt.Sprintf(teamStack, ""))
	}
	admin.must("shoal stack deploy -c shop.yml blog")
	team.must("shoal stack deploy -c shop.yml shop")
	team.shows("s3cr3t-value", "shoal exec shop_web.1 busybox cat /run/secrets/key")
	team.shows("started", "shoal svc logs shop_web")
	team.must("shoal cp key.txt shop_web.1:/copied")
	team.shows("hunter2", "shoal svc inspect shop_web")
	team.must("shoal context docker prod")
	team.shows("s3cr3t-value", "docker --context prod exec shop_web.1 busybox cat /copied")
	team.shows("Updating service shop_web", "docker --context prod stack deploy -c shop.yml shop")

	team.file("root.yml", fmt.Sprintf(teamStack, "    volumes: ['/:/host']\n    cap_add: [SYS_ADMIN]"))
	team.refuses("--grant-add bind=/ ", "shoal stack deploy -c root.yml shop")
	team.refuses("cap=SYS_ADMIN", "docker --context prod stack deploy -c root.yml shop")
	for _, line := range []string{
		"shoal stack deploy -c shop.yml blog", "shoal svc rm blog_web", "shoal svc logs blog_web", "shoal token show worker",
		"shoal stack rm blog", "shoal svc logs -f blog_web", "docker --context prod service logs -f blog_web",
		"shoal exec blog_web.1 busybox true", "shoal port-forward blog_web 8080:80", "shoal cp blog_web.1:/bin/sh stolen",
		"shoal run --rm box:1", "shoal user create eve --role admin", "shoal snapshot save x", "shoal leave --force",
		"shoal svc update --secret-add blog_key shop_web", "shoal net connect blog_default shop_web",
		"docker --context prod swarm join-token worker", "docker --context prod exec blog_web.1 busybox true",
	} {
		team.refuses("may not", "%s", line)
	}
	for name, allowed := range map[string]bool{"shop/web:2": true, "box:1": false} {
		b, err := os.ReadFile(build(t, "amd64", map[string]string{"bin/sh": busybox}, nil).archive(t, name))
		if err != nil {
			t.Fatal(err)
		}
		team.file("image.tar", string(b))
		if out, err := team.try("shoal image load --all-nodes -i image.tar"); (err == nil) != allowed ||
			!allowed && !strings.Contains(out, "one of your stacks") {
			t.Errorf("loading %s: %v: %s", name, err, out)
		}
	}

	// An admin has given services of the stack more than its users may.
	const ofShop = "shoal svc create --label com.docker.stack.namespace=shop --stop-grace-period 1s --name shop_%s box:1%s"
	admin.must(ofShop, "bound --network shop_default --mount type=bind,source=/etc,target=/host,readonly", "")
	admin.must(ofShop, "host --network host --no-healthcheck", " busybox sleep 600")
	team.refuses("has more rights than its user", "shoal exec shop_bound.1 busybox true")
	team.refuses("network host", "shoal port-forward shop_host 8081:2377")
	team.stream("Forwarding", "shoal port-forward shop_bound 8081:80")
	team.must("curl -sS http://localhost:8081/")

	viewer.must("shoal context docker prod")
	viewer.age("prod", 80*24*time.Hour)
	viewer.must("shoal node ls")
	if left := time.Until(viewer.certificate("prod").NotAfter); left < 89*24*time.Hour {
		t.Errorf("a command left an old certificate, which ends in %s", left)
	}
	for _, line := range []string{
		"shoal svc inspect shop_web", "shoal inspect shop_web.1", "docker --context prod service inspect shop_web",
		"docker --context prod inspect shop_web.1",
	} {
		if out := viewer.must("%s", line); strings.Contains(out, "hunter2") || !strings.Contains(out, "PASSWORD") {
			t.Errorf("%s shows the role view:\n%s", line, out)
		}
	}
	for _, line := range []string{"shoal svc logs shop_web", "shoal svc scale shop_web=0", "shoal token ui"} {
		viewer.refuses("has the role view", "%s", line)
	}

	// A read-only socket, on a worker.
	s.ok("node1", "shoal svc create --name finder --api read-only --user 1000 --constraint node.role==worker "+
		"--stop-grace-period 1s box:1")
	ask := func(request string) string {
		socket := fmt.Sprintf("/proc/%d/root/var/run/docker.sock", s.running("finder")[0].Status.PID)
		method, path, _ := strings.Cut(request, " ")
		return s.ok("node4", "curl -sS -X %s --unix-socket %s http://docker%s", method, socket, path)
	}
	for request, want := range map[string]string{
		"GET /services": "shop_web", "GET /tasks": "Addresses", "GET /nodes": "node2", "GET /networks": "blog_default",
		"GET /containers/json": "shop_web.1", "GET /containers/shop_web.1/json": "IPAddress",
		"GET /secrets": "not allowed", "GET /swarm": "not allowed", "GET /services/shop_web/logs": "not allowed",
		"DELETE /services/shop_web": "not allowed", "GET /containers/shop_web.1/archive?path=/run": "not allowed",
	} {
		if out := ask(request); !strings.Contains(out, want) || strings.Contains(out, "hunter2") {
			t.Errorf("%s at the read-only socket: %s\nwant %q, and no variable", request, out, want)
		}
	}

	// A forwarded port follows an update, and the loss of the first manager.
	forward := team.stream("Forwarding", "shoal port-forward shop_web 8080:80")
	before := team.must("curl -sS http://localhost:8080/")
	if err := s.Kill(t.Context(), "node1"); err != nil {
		t.Fatal(err)
	}
	s.eventually(slow(time.Minute), func() error { _, err := admin.try("shoal node ls"); return err })
	team.must("shoal svc update --env-add VERSION=2 shop_web")
	if after := team.must("curl -sS -m 60 http://localhost:8080/"); after == before {
		t.Errorf("after an update, the port still leads to %s", after)
	}

	logs := team.stream("started", "shoal svc logs -f shop_web")
	shell := team.stream("in", "docker --context prod exec shop_web.1 sh -c 'echo in; busybox sleep 600'")
	admin.must("shoal user rm shop-team")
	for name, ended := range map[string]<-chan string{"port-forward": forward, "logs": logs, "exec": shell} {
		select {
		case <-ended:
		case <-time.After(slow(20 * time.Second)):
			t.Errorf("%s goes on after its user was removed", name)
		}
	}
	team.refuses("was removed", "shoal svc ls")

	audit := admin.must("shoal audit --format '{{.User}} {{.Source}} {{.Action}} {{.Object}} {{.Result}} {{.Detail}}'")
	for _, want := range []string{
		"node1 user create shop-team ok deploy shop", "shop-team 172.30.0.254 service create shop_web ok",
		"shop-team 172.30.0.254 service remove blog_web refused", "shop-team 172.30.0.254 exec shop_web.1.",
		"shop-team 172.30.0.254 cp shop_web.1.", "shop-team 172.30.0.254 port-forward shop_web.1.",
		"vera 172.30.0.254 login renew - ok",
		"docker request GET /secrets refused", "ada 172.30.0.254 user remove shop-team ok", "node1 image load box:1 ok",
	} {
		if !strings.Contains(audit, want) {
			t.Errorf("the audit log lacks %q", want)
		}
	}
	if strings.Contains(audit, " event ") {
		t.Error("a refused exec has more entries than its own")
	}
	if t.Failed() || strings.Contains(audit, "hunter2") || strings.Contains(audit, "s3cr3t") {
		t.Errorf("the audit log, which must have no values:\n%s", audit)
	}
	if out := viewer.must("shoal audit"); strings.Contains(out, "shop-team") || !strings.Contains(out, "vera") {
		t.Errorf("the role view sees this of the audit log:\n%s", out)
	}
}
