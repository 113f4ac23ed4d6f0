package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// fourWays is a lab with the task client on node1, the service web on node2, and the machine out, which is a client and
// has a server.
type fourWays struct {
	site
	out            string            // its address
	spaces         map[string]string // namespaces: node1, node2, switch, out, client and web
	webPID, outPID int
	ways           []userWay
}

// userWay is a request, and the arguments of its trace.
type userWay struct{ name, from, url, source, destination string }

func newFourWays(s site) *fourWays {
	s.Helper()
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --constraint node.name==node2 -p 8080:80 --route http://web.test:80")
	s.ok("node1", "shoal run -d --name client --node node1 --network app -- sleep 1d")
	node1 := s.addrOf("node1")
	f := &fourWays{site: s, out: node1 + "00", webPID: s.running("web")[0].Status.PID, spaces: map[string]string{
		"node1": s.NodeList[0].Netns, "node2": s.NodeList[1].Netns, "switch": s.underlayNetns(), "out": "shoal-" + s.Name + "-out",
	}}
	f.spaces["client"], f.spaces["web"] = f.taskSpace("client"), f.taskSpace("web")
	s.must(nl.Create(f.spaces["out"]))
	s.Cleanup(func() { _ = nl.Remove(f.spaces["out"]) }) // the lab's end removes it, too
	f.sh("switch ip link add out type veth peer name eth0 netns " + f.spaces["out"] + " && ip link set out master br0 up")
	f.sh(fmt.Sprintf("out ip link set lo up && ip link set eth0 up && ip address add %s/24 dev eth0", f.out))
	server := exec.CommandContext(s.Context(), bin+"/whoami")
	s.must(nl.Do(f.spaces["out"], server.Start))
	s.Cleanup(func() { _ = server.Wait() }) // the end of the context has killed it
	f.outPID = server.Process.Pid
	vip := strings.Fields(s.ok("node1", "shoal exec client getent ahostsv4 web"))[0]
	f.ways = []userWay{
		{"virtual IP", "client", "http://" + vip, "client", "web:80"},
		{"port", "out", "http://" + node1 + ":8080", f.out, node1 + ":8080"},
		{"route", "out", "http://" + node1, f.out, "http://web.test/"},
		{"out", "client", "http://" + f.out, "client", f.out + ":80"},
	}
	for _, node := range []string{"node1", "node2"} {
		s.matches(node, `(?m)^ok +traffic`, "shoal doctor")
	}
	f.awaitHealthy()
	return f
}

func (f *fourWays) taskSpace(name string) string {
	f.Helper()
	found, _ := filepath.Glob(nl.Path("shoal-" + f.Name + "-node?-task-" + name + "*")) // the pattern is valid
	if len(found) != 1 {
		f.Fatalf("namespaces of task %s: %v", name, found)
	}
	return filepath.Base(found[0])
}

// sh runs a shell command after the name of its namespace.
func (f *fourWays) sh(line string) string {
	f.Helper()
	space, script, _ := strings.Cut(line, " ")
	cmd := exec.Command("ip", "netns", "exec", f.spaces[space], "sh", "-c", script)
	cmd.Env = append(os.Environ(), fmt.Sprint("WEB_PID=", f.webPID), fmt.Sprint("OUT_PID=", f.outPID), "OUT="+f.out)
	out, err := cmd.CombinedOutput()
	if err != nil {
		f.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

// get makes a way's request, which has long packets in both directions.
func (f *fourWays) get(w userWay, flags ...string) error {
	if w.name == "route" {
		flags = append(flags, "-H", "Host: web.test")
	}
	cmd := exec.Command("curl", append(flags, "--noproxy", "*", "-sf", "-m", fmt.Sprint(min(slow(2*time.Second), 5*time.Second).Seconds()),
		"-H", "X-Pad: "+strings.Repeat("x", 6000), w.url)...)
	if err := nl.Do(f.spaces[w.from], cmd.Start); err != nil {
		return err
	}
	return cmd.Wait()
}

// failing tries each way once, and returns those that fail.
func (f *fourWays) failing() (out []userWay) {
	errs := make([]error, len(f.ways))
	var all sync.WaitGroup
	for i, w := range f.ways {
		all.Go(func() { errs[i] = f.get(w) })
	}
	all.Wait()
	for i, err := range errs {
		if err != nil {
			out = append(out, f.ways[i])
		}
	}
	return out
}

// repeat calls fn with pauses, until stop is called or the test ends.
func (f *fourWays) repeat(pause time.Duration, fn func()) (stop func()) {
	ctx, cancel := context.WithCancel(f.Context())
	var loop sync.WaitGroup
	loop.Go(func() {
		for more := true; more; more = sleep.For(ctx, pause) {
			fn()
		}
	})
	f.Cleanup(loop.Wait)
	return func() {
		cancel()
		loop.Wait()
	}
}

// keepBusy sends enough short packets over both nodes' loopback devices to turn their taps off.
func (f *fourWays) keepBusy() {
	for _, node := range []string{"node1", "node2"} {
		var conn net.PacketConn
		f.must(nl.Do(f.spaces[node], func() (err error) {
			conn, err = net.ListenPacket("udp", "127.0.0.1:0")
			return err
		}))
		f.Cleanup(func() { conn.Close() })
		f.repeat(100*time.Millisecond, func() {
			for range 400 {
				_, _ = conn.WriteTo([]byte("busy"), conn.LocalAddr()) // nobody reads it
			}
		})
	}
}

// trace returns the first line of a way's trace, and its exit status.
func (f *fourWays) trace(w userWay, flags ...string) (string, int) {
	r := f.on("node1", append([]string{"shoal", "trace", w.source, w.destination}, flags...)...)
	line, _, _ := strings.Cut(r.out+r.err, "\n")
	return line, r.code
}

// warnings returns what doctor says of failing connections on both nodes.
func (f *fourWays) warnings() []string { return f.findings("traffic") }

// findings returns doctor's warnings and problems on both nodes, of the checks whose names have a prefix.
func (f *fourWays) findings(prefix string) (out []string) {
	f.Helper()
	for _, node := range []string{"node1", "node2"} {
		var said struct {
			Checks []struct{ Name, Status, Message string }
		}
		f.must(json.Unmarshal([]byte(f.on(node, "shoal", "doctor", "-o", "json").out), &said))
		for _, c := range said.Checks {
			if strings.HasPrefix(c.Name, prefix) && c.Status != "ok" {
				out = append(out, c.Message)
			}
		}
	}
	return out
}

// awaitHealthy waits until all ways work. Trace and doctor have to agree soon after.
func (f *fourWays) awaitHealthy() {
	f.Helper()
	f.eventually(slow(60*time.Second), func() error {
		if broken := f.failing(); broken != nil {
			return fmt.Errorf("these ways fail: %v", broken)
		}
		return nil
	})
	f.eventually(slow(15*time.Second), func() (err error) {
		for _, w := range f.ways {
			failure := f.get(w)
			if line, code := f.trace(w); code != 0 {
				err = errors.Join(err, fmt.Errorf("%s: the request's error is %v, and trace says: %s", w.name, failure, line))
			}
		}
		if said := f.warnings(); said != nil {
			err = errors.Join(err, fmt.Errorf("all ways work, and doctor says: %q", said))
		}
		return err
	})
}
