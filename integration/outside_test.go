package integration

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// Addresses of the servers behind the underlay's router, and of the service db.
const (
	redisA, redisB, redis6 = "192.0.2.7:6379", "192.0.2.8:6380", "[2001:db8::7]:6381"
	dbAt, dbAt6            = "10.9.0.50:6379", "[fd00:9::50]:6379"
)

// beyond is a lab with Redis servers outside of it, and a client on each node.
type beyond struct {
	site
	clients map[string]string // network namespaces, by node
	stop    map[string]func() // ends a server, by its address
	dir     string
}

// serve starts Redis outside of the cluster. Its file name tells it from the others.
func (s beyond) serve(addr, name string) {
	s.Helper()
	s.serveIn(s.outsideNetns(), addr, name)
}

func (s beyond) serveIn(netns, addr, name string) {
	s.Helper()
	at := netip.MustParseAddrPort(addr)
	cmd := exec.CommandContext(context.Background(), "redis-server", "--bind", at.Addr().String(), "--port", fmt.Sprint(at.Port()),
		"--protected-mode", "no", "--save", "", "--dir", s.dir, "--dbfilename", name)
	s.must(nl.Do(netns, cmd.Start))
	s.stop[addr] = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	s.answers(s.outsideNetns(), addr, name)
}

func dialFrom(netns, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), slow(3*time.Second))
	defer cancel()
	return nl.Dial(ctx, netns, "tcp", netip.MustParseAddrPort(addr))
}

// redisName asks the Redis at the other end of a connection for its file name.
func redisName(c net.Conn) (line string, err error) {
	_ = c.SetDeadline(time.Now().Add(slow(3 * time.Second)))
	fmt.Fprint(c, "CONFIG GET dbfilename\r\n")
	r := bufio.NewReader(c)
	for i := 0; i < 5 && err == nil; i++ { // an array of two strings, each after its length
		line, err = r.ReadString('\n')
	}
	return strings.TrimSpace(line), err
}

func askRedis(netns, addr string) (string, error) {
	c, err := dialFrom(netns, addr)
	if err != nil {
		return "", err
	}
	defer c.Close()
	return redisName(c)
}

// reach fails unless some connections all succeed, and reach exactly the servers named.
func reach(netns, addr string, want ...string) error {
	got := map[string]int{}
	for range 8 {
		name, err := askRedis(netns, addr)
		if err != nil {
			return fmt.Errorf("%s from %s: %w", addr, netns, err)
		}
		got[name]++
	}
	if !slices.Equal(slices.Sorted(maps.Keys(got)), want) {
		return fmt.Errorf("%s from %s reaches %v, want %v", addr, netns, got, want)
	}
	return nil
}

func (s beyond) answers(netns, addr string, want ...string) {
	s.Helper()
	s.eventually(slow(30*time.Second), func() error { return reach(netns, addr, want...) })
}

// allReach checks at once that the clients of all nodes reach exactly some servers.
func (s beyond) allReach(want ...string) {
	s.Helper()
	for _, netns := range s.clients {
		s.must(reach(netns, dbAt, want...))
	}
}

func (s beyond) shows(pattern, line string) {
	s.Helper()
	s.eventually(slow(30*time.Second), func() error {
		if r := s.on("node1", words(line)...); !regexp.MustCompile(pattern).MatchString(r.out + r.err) {
			return fmt.Errorf("%s: want %q:\n%s%s", line, pattern, r.out, r.err)
		}
		return nil
	})
}

// losesNothing runs fn while the tasks and a client outside open connections, which must all get an answer.
func (s beyond) losesNothing(fn func()) {
	s.Helper()
	ctx, stop := context.WithCancel(s.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	targets := map[string]string{s.outsideNetns(): s.addrOf("node2") + ":7379"}
	for _, netns := range s.clients {
		targets[netns] = dbAt
	}
	for netns, addr := range targets {
		wg.Go(func() {
			for sleep.For(ctx, slow(5*time.Millisecond)) {
				if _, err := askRedis(netns, addr); err != nil {
					s.Errorf("%s from %s: %v", addr, netns, err)
					return
				}
			}
		})
	}
	fn()
}

// TestBackendsOutside gives Redis servers outside of the cluster a virtual IP, and moves them into it.
func TestBackendsOutside(t *testing.T) {
	long(t)
	s := beyond{own(t, "beyond", lab.Options{Nodes: 2, Managers: 1, IP: lab.Dual}),
		map[string]string{}, map[string]func(){}, t.TempDir()}
	t.Cleanup(func() {
		for _, stop := range s.stop {
			stop()
		}
	})
	s.outsideOK("ip link set lo up; ip addr add 192.0.2.7/32 dev lo; ip addr add 192.0.2.8/32 dev lo; ip addr add 2001:db8::7/128 dev lo nodad")
	s.serve(redisA, "a")
	s.serve(redisB, "b")
	s.serve(redis6, "six")
	s.ok("node1", "shoal net create --opt encrypted=%t --subnet 10.9.0.0/24 --subnet fd00:9::/64 app", inVM)
	s.ok("node1", "shoal svc create --name db --network app --vip 10.9.0.50 -p 7379:6379 --stop-grace-period 2s --backend %s --backend %s", redisA, redisB)
	for _, n := range s.Nodes() {
		s.ok("node1", "shoal run -d --name at-%s --node %[1]s --network app -- sleep infinity", n.Name)
		names, err := nl.List(n.Netns + "-task-at-")
		if err != nil || len(names) != 1 {
			t.Fatalf("the client's namespace: %v, %v", names, err)
		}
		s.clients[n.Name] = names[0]
	}
	for _, part := range []struct {
		name string
		run  func(beyond)
	}{
		{"ways", beyond.ways}, {"node", beyond.onNode}, {"routes", beyond.routes}, {"rules", beyond.rules}, {"failures", beyond.failures},
		{"agent", beyond.agent}, {"names", beyond.names}, {"move", beyond.move},
	} {
		if !t.Run(part.name, func(t *testing.T) { part.run(beyond{site{t, s.Lab}, s.clients, s.stop, s.dir}) }) {
			return
		}
	}
}

func (s beyond) ways() {
	s.allReach("a", "b")
	for _, n := range s.Nodes() {
		s.must(reach(s.outsideNetns(), s.addrOf(n.Name)+":7379", "a", "b"))
		s.must(reach(n.Netns, "127.0.0.1:7379", "a", "b"))
	}
	s.shows("PONG", "shoal exec at-node2 redis-cli -h db ping")
	s.shows(`reaches all 2 backends of db: backend 192.0.2.7:6379 from node2, backend 192.0.2.8:6380`, "shoal trace at-node2 db:6379")
	s.shows(`reaches all 2 backends of db`, "shoal trace "+outsideAddr+" node2:7379")

	s.ok("node1", "shoal svc create --name six --network app --vip fd00:9::50 --lb hash -p 7381:6379 --backend %s", redis6)
	s.must(reach(s.clients["node2"], dbAt6, "six"))
	s.must(reach(s.outsideNetns(), netip.AddrPortFrom(s.Nodes()[1].Addr6, 7381).String(), "six"))
	s.ok("node1", "shoal svc create --name rr --network app --endpoint-mode dnsrr --backend %s", redisB)
	s.shows(`dbfilename\sb`, "shoal exec at-node2 redis-cli -h rr -p 6380 config get dbfilename")
	s.ok("node1", "shoal svc create --name near --network app -p published=7382,target=6379,mode=local --backend %s", redisA)
	s.must(reach(s.outsideNetns(), s.addrOf("node2")+":7382", "a"))
	defer s.outsideProgram("whoami")()
	s.ok("node1", "shoal svc create --name echo --network app --backend %s:9000", outsideAddr)
	s.fair("UDP", s.inTask("at-node2", "-n 10 udp://echo:9000"), 1)
	s.ok("node1", "shoal svc rm six rr near echo")
	s.fails("node1", "agent of node node2", "shoal svc update --backend-add %s:2377 db", s.addrOf("node2"))
	s.fails("node1", "published by", "shoal svc update --backend-add %s:7379 db", s.addrOf("node2"))
}

// onNode has a backend that is a program of a node.
func (s beyond) onNode() {
	at := s.addrOf("node2") + ":6390"
	s.serveIn(s.Nodes()[1].Netns, at, "local")
	s.ok("node1", "shoal svc create --name local --network app --vip 10.9.0.60 -p 7390:6379 --backend %s", at)
	for node, netns := range s.clients {
		s.must(reach(netns, "10.9.0.60:6379", "local"))
		s.must(reach(s.outsideNetns(), s.addrOf(node)+":7390", "local"))
	}
	s.ok("node1", "shoal svc rm local")
}

func (s beyond) routes() {
	defer s.outside("8000")()
	s.ok("node1", "shoal svc create --name site --network app --route http://site.test:80 --backend %s:8000", outsideAddr)
	for _, n := range s.Nodes() {
		// The server answers with its client's address.
		if got := s.outsideOK("curl -sS -H 'Host: site.test' http://%s/", n.Addr); got != n.Addr.String() {
			s.Errorf("the server behind the route at %s has the client %q, want that node", n.Name, got)
		}
	}
	s.shows("reaches backend "+outsideAddr+":8000", "shoal trace "+outsideAddr+" http://site.test/")
	s.ok("node1", "shoal svc rm site")
}

func (s beyond) rules() {
	s.ok("node1", "shoal svc create -q --name shop --network app --allow-to db:6379 -- sleep infinity")
	s.ok("node1", "shoal svc update --allow-from-add shop:6379 db")
	s.shows("PONG", "shoal exec "+s.running("shop")[0].ID+" redis-cli -h db ping")
	for _, at := range [][2]string{{s.clients["node2"], dbAt}, {s.outsideNetns(), s.addrOf("node2") + ":7379"}} {
		if name, err := askRedis(at[0], at[1]); err == nil {
			s.Errorf("%s reaches server %s without a rule", at[0], name)
		}
	}
	s.shows("refused at node2: service db accepts connections only from", "shoal trace at-node2 db:6379")
	s.ok("node1", "shoal svc update --allow-from-rm shop:6379 --allow-from-add app --allow-from-add 0.0.0.0/0 db")
	s.ok("node1", "shoal svc rm shop")
	s.allReach("a", "b")
}

func (s beyond) failures() {
	client := s.clients["node2"]
	s.stop[redisA]()
	s.answers(client, dbAt, "b")
	s.shows(`192.0.2.7:6379 +192.0.2.7 +down +connection refused`, "shoal svc ps db")
	s.shows("db has 1 of 2 backends", "shoal doctor")
	s.stop[redisB]()
	s.shows("has no backend behind it: backend 192.0.2.7:6379 is down", "shoal trace at-node2 db:6379")
	if _, err := dialFrom(client, dbAt); err == nil || os.IsTimeout(err) {
		s.Errorf("without a backend a connection gets %v, want a refusal", err)
	}
	s.serve(redisA, "a")
	s.serve(redisB, "b")
	s.answers(client, dbAt, "a", "b")

	// Only node2 loses its way to a server. Its open connection ends, and node1 goes on.
	var open net.Conn
	s.eventually(slow(10*time.Second), func() (err error) {
		if open, err = dialFrom(client, dbAt); err != nil {
			return err
		}
		if name, err := redisName(open); name != "a" {
			return errors.Join(fmt.Errorf("reached %q, want a", name), err, open.Close())
		}
		return nil
	})
	defer open.Close()
	s.outsideRule("inet", "input", "ip saddr "+s.addrOf("node2")+" ip daddr 192.0.2.7 drop")
	s.shows("node2: can't reach backend 192.0.2.7:6379: connection timed out", "shoal svc ps db")
	s.answers(client, dbAt, "b")
	s.answers(s.clients["node1"], dbAt, "a", "b")
	s.eventually(slow(time.Minute), func() error {
		if name, err := redisName(open); err == nil || os.IsTimeout(err) {
			return fmt.Errorf("the connection to the silent server gets %q, %w, want a reset", name, err)
		}
		return nil
	})
	// The next agent doesn't go back to the server that only the leader reaches.
	s.losesNothing(func() {
		s.must(s.KillAgent("node2"))
		s.startAgent("node2")
		s.ok("node1", "shoal svc update --label-add restarted=1 db")
	})
	s.outsideOK("nft delete table inet test")
	s.answers(client, dbAt, "a", "b")
}

func (s beyond) agent() {
	open, err := dialFrom(s.clients["node2"], dbAt)
	s.must(err)
	defer open.Close()
	s.losesNothing(func() {
		for _, node := range []string{"node2", "node1"} {
			s.must(s.KillAgent(node))
			s.allReach("a", "b")
			s.startAgent(node)
			s.shows("db: 2/2 backends up\n$", "shoal svc update --label-add restarted="+node+" db")
		}
	})
	_, err = redisName(open)
	s.must(err)
	s.ok("node2", "nft delete table inet %s-backends", s.Nodes()[1].Netns)
	s.answers(s.clients["node2"], dbAt, "a", "b")
}

// resolver answers the leader's queries for db.example.test, at the address of the machine's first name server but in
// the leader's namespace. Without an address it fails.
func (s beyond) resolver() *atomic.Value {
	s.Helper()
	var answer atomic.Value
	server := "127.0.0.1"
	if conf, err := mdns.ClientConfigFromFile("/etc/resolv.conf"); err == nil && len(conf.Servers) > 0 {
		server = conf.Servers[0]
	}
	if !netip.MustParseAddr(server).IsLoopback() {
		s.ok("node1", "ip addr add %s dev lo", server)
	}
	var socket net.PacketConn
	s.must(nl.Do(s.Nodes()[0].Netns, func() (err error) {
		socket, err = (&net.ListenConfig{}).ListenPacket(s.Context(), "udp", net.JoinHostPort(server, "53"))
		return err
	}))
	srv := &mdns.Server{PacketConn: socket, Handler: mdns.HandlerFunc(func(w mdns.ResponseWriter, q *mdns.Msg) {
		r := new(mdns.Msg).SetReply(q)
		r.RecursionAvailable = true
		addrs, _ := answer.Load().(string)
		if addrs == "" || q.Question[0].Name != "db.example.test." {
			r.Rcode = mdns.RcodeServerFailure
		} else if q.Question[0].Qtype == mdns.TypeA {
			for a := range strings.FieldsSeq(addrs) {
				rr, _ := mdns.NewRR("db.example.test. 1 A " + a)
				r.Answer = append(r.Answer, rr)
			}
		}
		_ = w.WriteMsg(r)
	})}
	done := make(chan struct{})
	go func() { defer close(done); _ = srv.ActivateAndServe() }()
	s.Cleanup(func() { socket.Close(); <-done })
	return &answer
}

func (s beyond) names() {
	s.serve("192.0.2.8:6379", "c")
	answer := s.resolver()
	answer.Store("192.0.2.7")
	s.losesNothing(func() {
		s.ok("node1", "shoal svc update --backend-rm %s --backend-rm %s --backend-add db.example.test:6379 db", redisA, redisB)
		s.allReach("a")
		answer.Store("192.0.2.8")
		s.answers(s.clients["node2"], dbAt, "c")
		answer.Store("192.0.2.7 192.0.2.8 127.0.0.1")
		s.answers(s.clients["node2"], dbAt, "a", "c")
		answer.Store("")
		s.shows("unresolved", "shoal svc ps db")
		s.allReach("a", "c")
		s.ok("node1", "shoal svc update --backend-rm db.example.test:6379 --backend-add %s db", redisA)
	})
}

func (s beyond) move() {
	// The program takes longer to listen than one that listens nowhere takes to count as running.
	const moveIn = "shoal svc update --backend-rm " + redisA + " db -- sh -c 'sleep 4; exec redis-server --protected-mode no --dir /tmp --dbfilename inside'"
	s.losesNothing(func() {
		s.ok("node1", moveIn)
		s.allReach("inside")
		s.ok("node1", "shoal svc rollback db")
		s.allReach("a")
		s.ok("node1", moveIn)
		s.allReach("inside")
	})
	for _, n := range s.Nodes() {
		s.eventually(slow(30*time.Second), func() error {
			if tables := s.ok(n.Name, "nft list tables"); strings.Contains(tables, "-backends") {
				return fmt.Errorf("%s keeps its table without a backend:\n%s", n.Name, tables)
			}
			return nil
		})
	}
}
