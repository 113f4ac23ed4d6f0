package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestDockerOnEachNode: a node answers for its containers while it is in no cluster, as a manager, and as a worker.
func TestDockerOnEachNode(t *testing.T) {
	t.Parallel()
	needContainers(t)
	s := own(t, "den", lab.Options{Nodes: 2, Containers: true, NoInit: true})
	s.loadBox("node1", "node2")
	manager, worker := s.dockerCLI("node1"), s.dockerCLI("node2")
	serves := func(node string) {
		t.Helper()
		s.eventually(slow(20*time.Second), func() error {
			return contains(s.on(node, "curl", "-sm", "2", "http://127.0.0.1:8080/").out, "alone")
		})
	}

	// In no cluster. A container lasts through a restart of the agent, and through init.
	manager.must("network create mine")
	manager.must("run -d --name solo --hostname alone --network mine -p 127.0.0.1:8080:80 box:1")
	serves("node1")
	if out, err := s.client("curl", "-sm", "2", "http://"+s.addrOf("node1")+":8080/"); err == nil {
		t.Errorf("a port on loopback answers from outside: %s", out)
	}
	started := manager.must("inspect -f '{{.State.Pid}} {{.State.StartedAt}}' solo")
	manager.prints("inactive", "info -f {{.Swarm.LocalNodeState}}")
	manager.refuses("not a swarm manager", "service ls")
	s.fails("node1", "in no cluster", "shoal svc create --name web box:1")
	s.restartAgent("node1")
	manager.comesTo(started, "inspect -f '{{.State.Pid}} {{.State.StartedAt}}' solo")
	// As the installers of panels do, from a container.
	const initSwarm = `{"ListenAddr":"0.0.0.0:2377","Spec":{"Orchestration":{"TaskHistoryRetentionLimit":2}}}`
	request := fmt.Sprintf("POST /swarm/init HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s", len(initSwarm), initSwarm)
	manager.must("run -d --name installer -v %s/run/docker.sock:/var/run/docker.sock box:1", s.Nodes()[0].Dir)
	if answer := atSocket(t, "/proc/"+manager.must("inspect -f {{.State.Pid}} installer")+"/root/var/run/docker.sock", request); !strings.HasPrefix(answer, "HTTP/1.1 200") {
		t.Fatalf("swarm init from a container gets %q", answer)
	}
	manager.must("rm -f installer")
	manager.comesTo(started, "inspect -f '{{.State.Pid}} {{.State.StartedAt}}' solo")
	serves("node1")
	manager.prints("2", "info -f {{.Swarm.Cluster.Spec.Orchestration.TaskHistoryRetentionLimit}}")

	// A node brings its containers into another's cluster, also one whose name a container has there.
	join := "swarm join --availability pause --token " + manager.must("swarm join-token -q worker") + " " + s.addrOf("node1") + ":2377"
	worker.must("network create theirs")
	worker.must("run -d --name brought --hostname alone --network theirs -p 127.0.0.1:8080:80 box:1")
	worker.must("run -d --name beside --network theirs box:1")
	worker.must("run -d --name plainly box:1")
	s.ok("node1", "shoal svc create --name first --replicas 0 box:1") // it takes that one's address
	worker.must("restart plainly")
	_, _ = worker.try("run --name ended box:1 sh -c 'echo last words; exit 3'")
	worker.must("create --name solo box:1")
	const life = "inspect -f '{{.State.Status}} {{.State.Pid}} {{.State.ExitCode}}' brought plainly ended"
	before := worker.must(life)
	worker.must("%s", join)
	worker.must("rename solo unused")
	worker.comesTo(before, life)
	serves("node2")
	const reaches = "exec %s sh -c 'busybox nc -w 2 $(busybox nslookup -type=a %s. | busybox tail -n +3 | " +
		"busybox sed -n s/Address:.//p) 80 </dev/null && echo reached'"
	worker.comesTo("reached", reaches, "beside", "brought")
	worker.must("run -d --name visitor box:1")
	worker.comesTo("reached", reaches, "visitor", "plainly")
	worker.prints("own", "exec plainly sh -c 'busybox grep -q ^%s /etc/hosts && echo own'",
		worker.must("inspect -f {{.NetworkSettings.Networks.bridge.IPAddress}} plainly"))
	worker.prints("last words", "logs ended")
	worker.must("start unused")
	worker.must("restart plainly")
	manager.prints("Pause", "node ls -f role=worker --format {{.Availability}}")
	manager.must("node update --availability active node2")
	worker.prints(s.addrOf("node1")+":2377", "info -f '{{range .Swarm.RemoteManagers}}{{.Addr}}{{end}}'")
	worker.must("rm -f brought beside plainly ended unused visitor")
	worker.must("network rm theirs")
	s.ok("node1", "shoal svc rm first")

	// What tools ask that run on every node.
	manager.must("network create -d overlay --subnet 10.77.0.0/24 app")
	s.in("hunter2", "node1", "shoal", "secret", "create", "pw", "-")
	manager.must("service create -q --name my_agent --mode global --network app --container-label tier=a --secret pw box:1")
	id := worker.must("ps -q -f label=com.docker.swarm.service.name=my_agent -f label=tier=a")
	worker.prints(id, "inspect -f {{.Id}} %s", worker.must("exec %s busybox hostname", id))
	worker.prints("24", "inspect -f {{.NetworkSettings.Networks.app.IPPrefixLen}} %s", id)
	worker.prints("10.77.0.0/24 1", "network inspect -f '{{(index .IPAM.Config 0).Subnet}} {{len .Containers}}' app")
	worker.prints("app\nbridge\nhost\ningress\nnone", "network ls --format {{.Name}}")
	if got := worker.events("-f label=tier=a --format {{.Action}}"); !strings.HasPrefix(got, "create\nstart\nexec_create") {
		t.Errorf("the worker's events: %s", got)
	}
	if got := manager.events("-f type=container -f container=" + id); got != "" {
		t.Errorf("the manager has events of another node's container: %s", got)
	}
	worker.must("system prune -f --filter until=24h")

	// It has no power beyond its own node.
	other := manager.must("ps -q -f name=my_agent")
	for _, line := range []string{"stop", "rm", "inspect --type container", "logs"} {
		worker.refuses("No such container", "%s %s", line, other)
	}
	for _, line := range []string{"run --network app box:1", "network create -d overlay more", "secret ls", "swarm join-token worker"} {
		worker.refuses("manager", "%s", line)
	}
	worker.must("stop %s", id)
	manager.comesTo("2/2", "service ls --format {{.Replicas}}")
	s.ok("node1", "shoal run -d --name plain --node node2 box:1")
	s.ok("node1", "shoal net create --attachable=false closed")
	s.ok("node1", "shoal run -d --name inner --node node2 --network closed box:1")
	worker.must("stop plain inner")
	worker.must("start plain")
	worker.refuses("not manually attachable", "start inner")
	worker.must("rm -f plain inner")
	manager.prints("", "ps -aq -f name=plain")
}

// TestDockerScripts: command lines that scripts count on, beyond those of TestLikeDockerd.
func TestDockerScripts(t *testing.T) {
	long(t)
	s := withRegistry(t, "dsc", lab.Options{Nodes: 1})
	s.loadBox("node1")
	d := s.dockerCLI("node1")

	for password, accepted := range map[string]bool{"geheim": true, "wrong": false} {
		out, err := d.program(password, "docker", "login", "-u", "ana", "--password-stdin", safe)
		if (err == nil) != accepted {
			t.Errorf("login with password %s: %v: %s", password, err, out)
		}
	}
	for range 10 { // the name is free when run returns
		d.prints("out", "run --rm --name job -a stdout box:1 sh -c 'echo out; echo err >&2'")
	}

	for _, flags := range []string{"", "-d"} { // also if the managers never hear that it ran, or if it can't start
		_, _ = d.try("run --rm --name job %s box:1 busybox false", flags)
		d.comesTo("", "ps -aq")
		d.refuses("executable file not found", "run --rm --name job %s box:1 nosuch", flags)
		d.prints("", "ps -aq")
	}

	// A client that leaves doesn't end the program's input.
	d.must("run -d -i --name console box:1 busybox cat")
	for _, want := range []string{"line", "line\nline"} {
		_, leave := s.daemon("node1", "sh", "-c",
			"exec docker -H "+d.host+" attach --sig-proxy=false console <"+s.tempFile("in", "line\n"))
		d.comesTo(want, "logs console")
		leave()
	}

	// Files before the first start: in the image's, in a volume, and in a new working directory.
	file := s.tempFile("in", "x\n")
	d.must("create --name files -v /anonymous -v named:/named -w /work box:1 busybox cat /in /anonymous/in /named/in in")
	for _, dir := range []string{"/", "/anonymous/", "/named/", "/work/"} {
		d.must("cp %s files:%s", file, dir)
	}
	d.prints("x\nx\nx\nx", "start -a files")
	d.must("rm -v files")
	d.must("volume rm named")

	// wait sees an exit that a restart follows.
	d.must("run -d --name again --restart always box:1 sh -c 'busybox sleep 1; exit 3'")
	d.prints("3", "wait again")
	d.must("rm -f again")

	// The stop signal ends the restarts, and another signal doesn't.
	for signal, want := range map[string]string{"TERM": "exited 0", "HUP": "running 1"} {
		d.must("run -d --name sig --restart always box:1 sh -c 'trap exit TERM HUP; echo up; busybox sleep 999 & wait'")
		d.comesTo("up", "logs sig")
		d.must("kill -s %s sig", signal)
		d.comesTo(want, "inspect -f '{{.State.Status}} {{.RestartCount}}' sig")
		d.must("rm -f sig")
	}

	// Limits come back in the words of their last update.
	d.must("run -d --name limited --pids-limit 50 box:1")
	for _, c := range [][2]string{
		{"--cpu-quota 20000", "0 20000 0 50"}, {"--cpu-period 50000", "0 20000 50000 50"},
		{"--cpu-quota -1 --pids-limit -1", "0 -1 50000 0"},
	} {
		d.must("update %s limited", c[0])
		d.prints(c[1], "inspect -f '{{with .HostConfig}}%s{{end}}' limited",
			"{{.NanoCPUs}} {{.CPUQuota}} {{.CPUPeriod}} {{.PidsLimit}}")
	}

	archive := s.tempFile("box.tar", "")
	d.must("tag box:1 box:2")
	d.must("save -o %s box", archive)
	if got := d.must("load -i %s", archive); strings.Count(got, "Loaded image: box:") != 2 {
		t.Errorf("an archive of a repository with two tags: %s", got)
	}

	// Since version 1.42, prune removes only volumes without a chosen name.
	d.must("volume create chosen")
	d.post("/v1.47/volumes/create", "{}")
	d.post("/v1.47/volumes/prune", "")
	d.prints("chosen", "volume ls -q")

	// CI runners make up names that are too long for DNS.
	name := strings.Repeat("runner-", 12) + "1"
	id := d.must("run -d --name %s box:1", name)
	addr := d.must("inspect -f {{.NetworkSettings.IPAddress}} %s", name)
	if err := contains(d.must("exec limited busybox nslookup %s", addr), id); err != nil {
		t.Error(err)
	}
	d.must("rm -f limited %s", name)

	d.must("network create --ipv6 --subnet 10.77.0.0/24 --aux-address router=10.77.0.2 both")
	d.must("run -d --name up --network both box:1")
	got := d.must("inspect -f '{{with .NetworkSettings.Networks.both}}{{.IPAddress}} {{.GlobalIPv6Address}}{{end}}' up")
	if !strings.HasPrefix(got, "10.77.0.3 fd") {
		t.Errorf("addresses beside a reserved one: %s", got)
	}
	d.must("network connect --link up:bar both console")
	d.must("exec console busybox wget -qO- http://bar/")

	// What shepherd and swarm-cronjob read.
	d.must("service create -d --name once --restart-condition none box:1 busybox true")
	d.comesTo("Shutdown", "service ps --format {{.DesiredState}} once")
	d.must("service update -d --image box:1 once")
	d.prints(d.must("service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Image}} once"),
		"service inspect -f {{.PreviousSpec.TaskTemplate.ContainerSpec.Image}} once")

	d.must("swarm update --task-history-limit 1")
	d.must("service create -d --name tick --restart-delay 100ms box:1 busybox true")
	s.eventually(slow(time.Minute), func() error {
		return contains(d.events("-f event=die -f label=com.docker.swarm.service.name=tick --format x"), "x\nx\nx\nx\nx")
	})
	if got := strings.Fields(d.must("service ps -q tick")); len(got) > 3 {
		t.Errorf("with a history of 1 there are the tasks %v", got)
	}
	d.must("swarm update --cert-expiry 48h")
	if err := contains(d.must("info"), "--cert-expiry has no effect"); err != nil {
		t.Error(err)
	}
}
