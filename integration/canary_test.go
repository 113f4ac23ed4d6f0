package integration

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// canarySite is a lab with the service web, whose versions are told apart by their host names.
type canarySite struct {
	site
	ways []ipvsRoute // from a task to the virtual IP, and from outside to the published port
}

// withCanaryService creates web with the host name v1, and a client task on node1.
func (s site) withCanaryService(replicas int, flags string) canarySite {
	s.Helper()
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal svc create --name web --replicas %d --network app -p 8080:80 --hostname v1 "+
		"--update-monitor 200ms --rollback-monitor 200ms %s -- %s/whoami -udp= -tcp=", replicas, flags, bin)
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 10000")
	client, err := nl.List("shoal-" + s.Name + "-node1-task-c-")
	if err != nil || len(client) != 1 {
		s.Fatalf("namespaces of task c: %v %v", client, err)
	}
	return canarySite{s, []ipvsRoute{
		{name: "virtual IP", client: client[0], url: "http://" + s.vip("web") + "/"},
		{name: "published port", client: "shoal-" + s.Name + "-underlay", url: "http://" + s.addrOf("node2") + ":8080/"},
	}}
}

// shares returns an error unless a version gets a percentage of 60 connections on each way. Balancers take turns, so
// the count is off only by what a change of the replicas makes them skip.
func (s canarySite) shares(version string, percent int) error {
	s.Helper()
	for i, way := range s.ways {
		l := s.ask(i == 0, "c", "-n", "60", way.url)
		if off := l.Hosts[version] - percent*60/100; l.Failed > 0 || max(off, -off) > min(3, 100-percent) {
			return fmt.Errorf("%s: want %d%% at %s, got %v; failed: %v", way.name, percent, version, l.Hosts, l.Errors)
		}
	}
	return nil
}

func (s canarySite) wantShare(version string, percent int) {
	s.Helper()
	if err := s.shares(version, percent); err != nil {
		s.Error(err)
	}
}

// underLoad returns what the requests on each way got while fn ran.
func (s canarySite) underLoad(fn func()) (out []load) {
	s.Helper()
	var stops []func() string
	rate := "50"
	if inVM {
		rate = guestRate
	}
	for _, way := range s.ways {
		stops = append(stops, s.startLoad(way, "-rate", rate))
	}
	fn()
	for _, stop := range stops {
		out = append(out, s.parseLoad(stop()))
	}
	return out
}

// losesNothing wants no request to fail during a command.
func (s canarySite) losesNothing(command string) {
	s.Helper()
	for i, l := range s.underLoad(func() {
		s.ask(true, "c", "-n", "5", "-rate", "20", s.ways[0].url) // the load has begun by its end
		s.ok("node1", "%s", command)
	}) {
		if l.Failed > 0 || l.OK == 0 {
			s.Errorf("%s: %s: %d of %d requests failed: %v", command, s.ways[i].name, l.Failed, l.Requests, l.Errors)
		}
	}
}

// replicas returns the running tasks of the canary, or those of the old version.
func (s canarySite) replicas(canary bool) (ids, nodes []string) {
	s.Helper()
	var all []struct {
		task
		Canary bool
	}
	if err := json.Unmarshal([]byte(s.ok("node1", "shoal svc ps -o json web")), &all); err != nil {
		s.Fatal(err)
	}
	for _, t := range all {
		if t.Canary == canary && t.Desired == "running" && t.Status.State == "running" {
			ids, nodes = append(ids, t.ID), append(nodes, t.NodeName)
		}
	}
	return ids, nodes
}

// promotes wants an update of web to succeed, and to give a reason for the promotion.
func (s canarySite) promotes(flags, reason string) {
	s.Helper()
	r := s.on("node1", words("shoal svc update "+flags)...)
	if _, said, _ := strings.Cut(r.err, "canary promoted: "); r.code != 0 || !strings.Contains(said, reason) {
		s.Errorf("svc update %s: exit status %d, want 0 and %q:\n%s", flags, r.code, reason, r.err)
	}
}

// TestCanary: a canary has its share as soon as the command returns, and neither a rollback nor a promotion loses a
// request.
func TestCanary(t *testing.T) {
	s := shared(t)
	s.withCanaryService(3, "").byHand()
}

// TestCanaryIPVS is TestCanary with IPVS, and without balancing in sockets.
func TestCanaryIPVS(t *testing.T) {
	if !inVM {
		t.Skip("needs the guest's kernel: runs in the guest")
	}
	s := own(t, "canary", lab.Options{Nodes: 2, Managers: 1, AgentArgs: []string{"--fast-path=network"}})
	s.withCanaryService(3, "").byHand()
}

func (s canarySite) byHand() {
	old, _ := s.replicas(false)
	s.ok("node1", "shoal svc update --canary 10%% --hostname v2 web")
	s.wantShare("v2", 10)
	s.says("shoal svc ls", "3/3 (canary 1/1, 10%)")
	s.says("shoal svc ps web", "canary 1/1 running, with 10%", "new version: ")
	s.says("shoal trace c web:80", "reaches all 4 replicas", "(canary, 10%)")
	if got := strings.Fields(s.ok("node1", "shoal exec c getent hosts tasks.web")); len(got) != 2*4 {
		s.Errorf("tasks.web is %v, want 4 addresses", got)
	}
	if got := s.ok("node1", "shoal exec web.1 hostname"); got != "v1" {
		s.Errorf("web.1 is %s, want the old replica", got)
	}
	s.fails("node1", "svc promote web", "shoal svc update --env-add A=1 web")
	s.losesNothing("shoal svc rollback web")
	s.wantShare("v1", 100)
	if now, _ := s.replicas(false); !slices.Equal(now, old) {
		s.Errorf("the old replicas were %v, and are %v after the rollback", old, now)
	}

	s.ok("node1", "shoal svc update --canary 25%% --hostname v3 web")
	s.ok("node1", "shoal svc update --canary 50%% web")
	s.wantShare("v1", 50)
	s.losesNothing("shoal svc promote web")
	s.wantShare("v3", 100)
	s.says("shoal events --since 10m --until 0s --filter event=canary", "canary rolled back on request", "state=promoted")
}

// TestCanaryAuto: the managers roll back what refuses connections or crashes, long before the time is over, and
// promote what is as good as the old version.
func TestCanaryAuto(t *testing.T) {
	long(t)
	s := shared(t).withCanaryService(2, "")
	old, _ := s.replicas(false)
	s.underLoad(func() {
		s.fails("node1", "connections were refused or reset with the new version (100.0%)",
			"shoal svc update -q --canary 20%% --canary-auto 1h web -- %s/whoami -http :81", bin)
	})
	s.says("shoal svc ps web", "canary rolled back: after")
	s.says("shoal svc inspect --pretty web", "rolled_back", "refused or reset")
	s.fails("node1", "nothing to roll back", "shoal svc rollback web")
	s.fails("node1", "canary rolled back: failed replicas", "shoal svc update -q --canary-auto 1h web -- false")
	s.underLoad(func() {
		s.fails("node1", "it has answered no connection", "shoal svc update -q --canary 20%% --canary-auto 5s --stop-grace-period 1s web -- "+
			"python3 -c 'import socket, time; s = socket.create_server((\"\", 80), backlog=4000); time.sleep(999)'")
	})

	// Without --canary-auto, it stays for a person to decide.
	s.fails("node1", "doesn't get its share", "shoal svc update -q --canary 50%% web -- false")
	s.says("shoal doctor", "failed replicas")
	s.wantShare("v1", 100)
	if now, _ := s.replicas(false); !slices.Equal(now, old) {
		t.Errorf("the old replicas were %v, and are %v after bad canaries", old, now)
	}
	for i, l := range s.underLoad(func() {
		s.promotes("--canary-auto 8s --hostname v2 web -- "+bin+"/whoami -udp= -tcp=", "in 8s, 0 of")
	}) {
		if l.Failed > 0 {
			t.Errorf("%s: %d of %d requests failed: %v", s.ways[i].name, l.Failed, l.Requests, l.Errors)
		}
	}
	s.wantShare("v2", 100)
	s.promotes("--canary-auto 5s --hostname v3 web", "too little traffic")
	s.wantShare("v3", 100)
}

// TestCanaryOutlastsFaults: a canary keeps its share and its counts through a scale, a drain, and the deaths of its
// node and of the leader.
func TestCanaryOutlastsFaults(t *testing.T) {
	long(t)
	s := own(t, "canf", lab.Options{Nodes: 4, Managers: 3}).withCanaryService(2, "--constraint node.hostname!=node1")
	s.ways = s.ways[:1] // node2 may die
	s.ok("node1", "shoal svc update --canary 20%% --canary-auto 1h -d --hostname v2 web")
	hasShare := func() {
		t.Helper()
		s.eventually(slow(time.Minute), func() error {
			if out := s.on("node1", "shoal", "svc", "ls").out; !strings.Contains(out, "4/4 (canary 1/1, 20%)") {
				return fmt.Errorf("svc ls: %s", out)
			}
			return s.shares("v2", 20)
		})
	}
	s.ok("node1", "shoal svc scale web=4")
	hasShare()
	_, at := s.replicas(true)
	s.losesNothing("shoal node update --availability drain " + at[0])
	hasShare()
	s.ok("node1", "shoal node update --availability active %s", at[0])

	counted := func() int {
		var svcs []struct {
			Canary struct {
				Progress struct{ New struct{ Connections int } }
			}
		}
		_ = json.Unmarshal([]byte(s.on("node1", "shoal", "svc", "inspect", "web").out), &svcs) // there may be no leader
		if len(svcs) == 0 {
			return 0
		}
		return svcs[0].Canary.Progress.New.Connections
	}
	grows := func(from int) {
		t.Helper()
		s.eventually(slow(time.Minute), func() error {
			if err := s.shares("v2", 20); counted() <= from {
				return fmt.Errorf("%d connections are counted, want more than %d (%v)", counted(), from, err)
			}
			return nil
		})
	}
	grows(0)
	before := counted()
	leader, other := s.leader(), "node1"
	if leader == other {
		other = "node2"
	}
	if err := s.KillAgent(leader); err != nil {
		t.Fatal(err)
	}
	s.eventually(slow(time.Minute), func() error {
		if r := s.on(other, "shoal", "svc", "ls"); r.code != 0 {
			return fmt.Errorf("no new leader: %s", r.err)
		}
		return nil
	})
	if err := s.Start(t.Context(), leader); err != nil {
		t.Fatal(err)
	}
	hasShare()
	if now := counted(); now < before {
		t.Errorf("%d connections were counted, and the new leader has %d", before, now)
	}
	grows(counted())
	_, at = s.replicas(true)
	if err := s.Kill(t.Context(), at[0]); err != nil {
		t.Fatal(err)
	}
	s.says("shoal node ls", "down")
	hasShare()
	s.ok("node1", "shoal svc promote web")
	s.wantShare("v2", 100)
}

// TestCanaryInStack: with the key, each new version of a stack's service is a canary. Without it, a deploy neither
// ends a canary nor promotes it.
func TestCanaryInStack(t *testing.T) {
	long(t)
	f := stackFile{stackLab(t, "cans", lab.Options{}), "shop", t.TempDir()}
	write := func(version int, keys string) {
		f.write(`services: {web: {<<: *web, hostname: v%d, deploy: {<<: *quick, replicas: 2, x-shoal: {%s}}}}`, version, keys)
	}
	write(1, "canary: 20%")
	f.deploy("", 0, "Creating service")
	old := f.ids("web")
	write(2, "canary: 20%")
	f.deploy("--dry-run", 0, "task.hostname: v1 -> v2")
	f.deploy("", 0, "canary 1/1 running, with 20%")
	f.deploy("", 0, "Nothing has changed")
	write(2, "canary: 60%")
	f.deploy("", 0, "canary 2/2 running, with 60%")
	write(1, "")
	f.deploy("", 0, "Updating service")
	f.keeps("web", old)
	f.ok("node1", "shoal svc update --canary 20%% --hostname v2 shop_web") // no file ends this one
	f.deploy("", 0, "Nothing has changed")
	write(2, "")
	f.refused("", "svc promote shop_web")
	f.ok("node1", "shoal svc rollback shop_web")
	f.keeps("web", old)

	write(3, "canary-auto: 5s")
	f.deploy("", 0, "canary promoted: ")
	f.deploy("", 0, "Nothing has changed")
	f.reads("shop_web", "/etc/hostname", "v3")
	f.write(`services: {web: {<<: *web, command: [sh, -c, exit 1], deploy: {x-shoal: {canary-auto: 1h}}}}`)
	f.deploy("", 1, "canary rolled back: failed replicas")
	f.write(`services: {db: {<<: *web, volumes: ["data:/data"], deploy: {x-shoal: {canary: 5%%}}}}
volumes: {data: {}}`)
	f.refused("", "writes to a volume")
}

// TestCanaryOnRoutes: the share holds for the requests of one kept connection, and status codes decide.
func TestCanaryOnRoutes(t *testing.T) {
	long(t)
	s := shared(t).withCanaryService(3, "--route http://web.example.com:80")
	route := ipvsRoute{name: "route", client: s.ways[1].client, url: "http://" + s.addrOf("node3") + "/"}
	kept := []string{"-keepalive", "-host", "web.example.com"}
	ask := func() load { return s.outsideLoad(slices.Concat(kept, []string{"-n", "3000", route.url})...) }
	during := func(fn func()) load {
		stop := s.startLoad(route, slices.Concat(kept, []string{"-rate", "50"})...)
		fn()
		return s.parseLoad(stop())
	}
	s.ok("node1", "shoal svc update --canary 7%% --hostname v2 web")
	// A client without a cookie is placed by chance: 210 are expected, with a standard deviation of 14.
	if l := ask(); l.Failed > 0 || l.Hosts["v2"] < 140 || l.Hosts["v2"] > 280 {
		t.Errorf("want 7%% at v2, got %v; failed: %v", l.Hosts, l.Errors)
	}
	l := during(func() {
		s.ok("node1", "shoal svc update --canary 50%% web")
		s.ok("node1", "shoal svc rollback web")
		s.promotes("--canary 30% --canary-auto 8s --hostname v3 web", "requests failed with the new version (0.0%)")
	})
	if l.Failed > 0 {
		t.Errorf("%d of %d requests failed: %v", l.Failed, l.Requests, l.Errors)
	}
	during(func() {
		s.fails("node1", "requests failed with the new version (100.0%)",
			"shoal svc update -q --canary-auto 1h --hostname v4 web -- %s/whoami -status 500", bin)
	})
	if l := ask(); l.Hosts["v3"] != 3000 {
		t.Errorf("after the rollback: %v; failed: %v", l.Hosts, l.Errors)
	}
}
