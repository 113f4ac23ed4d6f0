package integration

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/webhook"
)

// notified is a lab whose cluster tells a webhook outside of it.
type notified struct {
	site
	in   *webhook.Inbox
	read int // messages
}

// settleTime is longer than any problem of a node needs to be found and told, or to count as ended.
const settleTime = 80 * time.Second

func newNotified(t *testing.T, name string, o lab.Options) *notified {
	t.Helper()
	n := &notified{site: own(t, name, o), in: &webhook.Inbox{}}
	var l net.Listener
	n.must(nl.Do(n.outsideNetns(), func() (err error) {
		l, err = net.ListenTCP("tcp", &net.TCPAddr{Port: 8099})
		return err
	}))
	server := &http.Server{Handler: n.in, ReadHeaderTimeout: time.Minute}
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(l) })
	t.Cleanup(func() { _ = server.Close(); wg.Wait() })
	n.ok("node1", "shoal notify create ops http://%s:8099/hook", n.Gateway())
	n.ok("node1", "shoal notify create --heartbeat 5s alive http://%s:8099/ping", n.Gateway())
	n.next(time.Second, "A test from Shoal")
	n.ok("node1", "shoal net create app")
	return n
}

// next waits for the next message, which must have some texts.
func (n *notified) next(within time.Duration, texts ...string) {
	n.Helper()
	began := time.Now()
	n.eventually(within, func() error {
		if len(n.in.Messages()) == n.read {
			return fmt.Errorf("no message with %q after\n%s", texts, n.in)
		}
		return nil
	})
	m := n.in.Messages()[n.read]
	n.read++
	n.Logf("after %.1f s: %s\n%s", m.Arrived.Sub(began).Seconds(), m.Title, m.Message)
	if slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(m.Title+"\n"+m.Message, text) }) {
		n.Fatalf("the message lacks one of %q", texts)
	}
}

func (n *notified) staysQuiet(d time.Duration) {
	n.Helper()
	time.Sleep(d)
	if more := n.in.Messages()[n.read:]; len(more) > 0 {
		n.Fatalf("further messages: %+v", more)
	}
}

// leaderFirst returns the nodes' names, and the leader's first.
func (n *notified) leaderFirst() []string {
	n.Helper()
	leader := n.leader()
	return append([]string{leader}, n.besides(leader)...)
}

func TestHealthyClusterSendsNothing(t *testing.T) {
	long(t)
	t.Parallel()
	n := newNotified(t, "nothing", lab.Options{Nodes: 3})
	n.whoami("web", 3, "--network app -p 8080:80")
	for i := range 3 {
		n.ok("node1", "shoal svc update --env-add V=%d web", i)
	}
	for _, node := range []string{"node2", "node1"} {
		n.ok("node3", "shoal node update --availability drain %s", node)
		n.must(n.Kill(t.Context(), node))
		n.staysQuiet(settleTime)
		n.startAgent(node)
		n.eventually(time.Minute, func() error {
			return contains(n.on("node3", "shoal", "node", "ls", "--filter", "name="+node).out, "ready")
		})
		n.ok("node3", "shoal node update --availability active %s", node)
		n.awaitHealthy()
	}
	n.staysQuiet(settleTime)
}

func TestDeadLeaderIsOneIncident(t *testing.T) {
	long(t)
	t.Parallel()
	n := newNotified(t, "incident", lab.Options{Nodes: 3})
	nodes := n.leaderFirst()
	for i := range 30 {
		n.whoami(fmt.Sprint("pinned", i), 1, "--detach --network app --constraint node.hostname=="+nodes[0])
	}
	n.whoami("web", 3, "--network app")
	n.must(n.Kill(t.Context(), nodes[0]))
	n.next(30*time.Second, "Manager "+nodes[0]+" is down", "systemctl start shoal", "pinned0", "and 20 more")
	n.staysQuiet(settleTime)

	// The node returns while the receiver fails, and then the leader changes again.
	n.in.Broken.Store(true)
	n.startAgent(nodes[0])
	n.eventually(2*settleTime, func() error { return contains(n.on(nodes[1], "shoal", "doctor").out, "receiver ops can't be reached") })
	leader := n.leader()
	n.must(n.KillAgent(leader))
	n.startAgent(leader)
	n.in.Broken.Store(false)
	n.next(time.Minute, "Resolved: Manager "+nodes[0]+" is down")
	n.staysQuiet(settleTime)
}

func TestLostMajorityIsTold(t *testing.T) {
	long(t)
	t.Parallel()
	n := newNotified(t, "majority", lab.Options{Nodes: 5, Managers: 5})
	nodes := n.leaderFirst()
	n.must(n.PowerCut(t.Context(), nodes[:3]...))
	n.next(30*time.Second, "The managers have no leader", "3 of 5 managers down", "--force-new-cluster")
	beats := n.in.Beats.Load()
	for _, node := range nodes[3:] {
		n.must(n.KillAgent(node))
		n.startAgent(node)
	}
	n.staysQuiet(settleTime)
	if now := n.in.Beats.Load(); now != beats || beats == 0 {
		t.Errorf("%d heartbeats with a majority, and %d without", beats, now-beats)
	}
	for _, node := range nodes[:3] {
		n.startAgent(node)
	}
	n.next(2*settleTime, "Resolved: The managers have no leader")
	n.staysQuiet(settleTime / 2)
	if n.in.Beats.Load() == beats {
		t.Error("the heartbeats haven't resumed")
	}
}

func TestEachKindOfProblemIsTold(t *testing.T) {
	long(t)
	t.Parallel()
	n := newNotified(t, "kinds", lab.Options{Nodes: 3, Managers: 1, DiskBytes: 256 << 20})
	n.whoami("web", 2, "--network app --route web.test:80")
	n.ok("node1", "shoal svc create -d --name broken --network app -- false")
	n.next(settleTime, "Service broken keeps crashing", "shoal svc logs broken")
	n.ok("node1", "shoal svc rm broken")
	n.next(settleTime, "Resolved: Service broken")

	ballast := filepath.Join(n.NodeList[1].Dir, "data", "much")
	n.ok("node2", "sh -c 'fallocate -l $(($(df -B1 --output=avail %s | tail -1) - 8000000)) %s'", filepath.Dir(ballast), ballast)
	n.next(settleTime, "node2: the disk of the agent's data", "is nearly full")

	// A stopped agent is found by doctor first, and then by the managers. Its disk stays full.
	n.must(n.KillAgent("node2"))
	n.next(settleTime, "node2", "systemctl start shoal")
	n.staysQuiet(settleTime)
	n.startAgent("node2")
	n.next(2*settleTime, "Resolved: ", "node2")
	n.staysQuiet(settleTime / 2)
	n.ok("node2", "rm %s", ballast)
	n.next(settleTime, "Resolved: node2: the disk")

	n.ok("node1", "shoal route config --issuer https://%s:8099/", n.Gateway())
	n.whoami("shop", 1, "--detach --network app --route shop.example.com:80")
	n.next(2*settleTime, "The certificate of shop.example.com", "shoal route renew")
}

// The nodes that stay find much about one that is cut off, and so does that one when it is back.
func TestPartitionIsOneIncident(t *testing.T) {
	long(t)
	t.Parallel()
	n := newNotified(t, "parted", lab.Options{Nodes: 4, Managers: 3})
	n.ok("node1", "shoal address create public 172.30.0.100")
	n.whoami("web", 4, "--network app -p 8080:80 --route web.test:80")
	n.whoami("pinned", 1, "--network app --constraint node.hostname==node4")
	n.staysQuiet(settleTime)
	n.must(n.Partition([]string{"node4"}, n.besides("node4")))
	n.next(30*time.Second, "node4", "pinned")
	n.staysQuiet(settleTime)
	n.must(n.Heal())
	n.next(2*settleTime, "Resolved: ", "node4")
	n.staysQuiet(settleTime)
}
