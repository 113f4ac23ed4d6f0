package integration

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// atSocket sends the text of a request to a unix socket, and returns all that comes back.
func atSocket(t *testing.T, socket, request string) string {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(slow(time.Minute)))
	if _, err := io.WriteString(conn, request); err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(conn)
	if err != nil {
		t.Fatalf("%v, after %q", err, answer)
	}
	return string(answer)
}

// testDockerIdioms has the lines by which scripts and panels use services and containers.
func testDockerIdioms(t *testing.T, s site) {
	s.loadBox("node1")
	d, socket := s.dockerCLI("node1"), filepath.Join(s.Nodes()[0].Dir, "run/docker.sock")
	get := func(path string) string { return atSocket(t, socket, "GET "+path+" HTTP/1.0\r\n\r\n") }

	d.must("service create -q -t --name term --cap-add NET_ADMIN --network host box:1 sh -c 'echo out; busybox sleep 999'")
	task := d.must("service ps -q term")
	container := d.must("inspect -f {{.Status.ContainerStatus.ContainerID}} %s", task)
	d.prints(d.must("info -f {{.Swarm.NodeID}}"), "inspect -f {{.NodeID}} %s", task)
	d.prints("true [CAP_NET_ADMIN]", "inspect -f '{{.State.Running}} {{.HostConfig.CapAdd}}' %s", container)
	d.comesTo("out", "service logs --raw term")
	if addrs := d.must("exec %s busybox ip -4 a", container); !strings.Contains(addrs, s.addrOf("node1")+"/") {
		t.Errorf("the network host lacks the node's address:\n%s", addrs)
	}
	d.must("service create -q --name bridged --network bridge --replicas 0 box:1")
	d.must("network create -d bridge --scope swarm --ipam-opt a=b own")
	d.prints("b", "network inspect -f {{.IPAM.Options.a}} own")
	d.must("service create -q --name pinned --network own --replicas 0 box:1")
	if stats := get("/containers/" + container + "/stats?stream=0&one-shot=1"); !strings.Contains(stats, `inactive_file":`) {
		t.Errorf("the statistics lack those of the memory: %s", stats)
	}
	if !strings.Contains(get("/v1.41/images/json"), `"VirtualSize":`) || strings.Contains(get("/v1.44/images/json"), "VirtualSize") {
		t.Error("VirtualSize is for the versions before 1.44")
	}
	if answer := atSocket(t, socket, "POST /images/create?fromImage=127.0.0.1:1/none&tag=1 HTTP/1.0\r\n\r\n"); !strings.HasPrefix(answer, "HTTP/1.0 5") {
		t.Errorf("a pull from no registry gets %q", answer)
	}

	// Before a container's first start.
	d.must("create -i --name late --user 1234:99 --network own box:1 sh -c 'read line; echo got $line; busybox sleep 999'")
	d.must("network connect --alias other own late")
	d.must("cp late:/etc/resolv.conf %s", t.TempDir())
	file := filepath.Join(t.TempDir(), "file")
	s.must(os.WriteFile(file, nil, 0o600))
	d.must("cp -a %s late:/file", file)
	conn, err := new(net.Dialer).DialContext(t.Context(), "unix", socket)
	s.must(err)
	defer func() { _ = conn.Close() }()
	const options = `{"stream":true}`
	_, err = fmt.Fprintf(conn, "POST /containers/late/attach?stream=1&stdin=1&stdout=1 HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\n"+
		"Upgrade: tcp\r\nContent-Length: %d\r\n\r\n%shello\n", len(options), options)
	s.must(err)
	_, err = conn.Read(make([]byte, 1)) // it is attached
	s.must(err)
	d.must("start late")
	d.comesTo("got hello", "logs late")
	d.prints("1234 99", "exec late busybox stat -c '%%u %%g' /file")
	d.prints("found", "exec late sh -c 'busybox nslookup -type=a other. >/dev/null && echo found'")
	d.must("kill late %s", container)
}
