package onnode

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// fake is a Launcher, and its process.
type fake struct {
	mu     sync.Mutex
	opens  int
	dead   bool
	nodes  []int
	status mesh.Status
	links  int
	a      *assignment.Assignment
}

func (f *fake) with(edit func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	edit()
}

func (f *fake) Open(mesh.Self) (mesh.Process, error) {
	f.with(func() { f.opens, f.dead, f.nodes = f.opens+1, false, nil })
	return f, nil
}

func (f *fake) SetNodes(nodes []mesh.Node) error {
	f.with(func() {
		f.nodes = nil
		for _, n := range nodes {
			f.nodes = append(f.nodes, n.Number)
		}
	})
	return nil
}

func (f *fake) Report() (r mesh.Report, err error) {
	f.with(func() {
		if r = (mesh.Report{Status: f.status, MTU: mesh.MaxMTU}); f.dead {
			err = io.EOF
		}
	})
	return r, err
}

func (f *fake) Take(*net.TCPConn) error { f.with(func() { f.links++ }); return nil }
func (f *fake) Cleanup() error          { return nil }
func (f *fake) Close() error            { return nil }

func listed(number int) spec.Node {
	return spec.Node{ID: string(rune('a' + number)), Number: number, Status: spec.NodeReady, Role: spec.RoleWorker,
		Addr: spec.MeshAddr(number), Mesh: &spec.MeshNode{Key: bytes.Repeat([]byte{byte(number)}, 32)}}
}

func (f *fake) assign(n *Node, index uint64, numbers ...int) {
	a := &assignment.Assignment{Assignment: dataplane.Assignment{Index: index}, Mesh: true}
	for _, number := range numbers {
		a.Nodes = append(a.Nodes, listed(number))
	}
	a.Told(nil)
	f.with(func() { f.a = a })
	n.Take(a)
}

func newNode(t *testing.T) (*Node, *fake) {
	creds, err := peer.NewCredentials()
	if err != nil {
		t.Fatal(err)
	}
	f := &fake{}
	id := &identity.Identity{Number: 1, Role: spec.RoleWorker, Addr: spec.MeshAddr(1), Cluster: state.Cluster{Mesh: true}}
	return New(Config{
		Launcher: f, Self: identity.NewKeeper(id, t.TempDir(), func(error) {}), Credentials: creds,
		Assignment: func() (a *assignment.Assignment) { f.with(func() { a = f.a }); return a },
		Client:     func() *http.Client { return nil }, Managers: func() []string { return nil },
		Silence: func() time.Duration { return 0 }, Changed: func() {}, ServesRoutes: func() bool { return false },
		Log: slog.New(slog.DiscardHandler),
	}), f
}

func TestProcessFollowsTheNodes(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n, f := newNode(t)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { n.Run(ctx) })
		defer wg.Wait()
		defer cancel()
		want := func(when string, after time.Duration, numbers ...int) {
			t.Helper()
			time.Sleep(after)
			f.with(func() {
				if !slices.Equal(f.nodes, numbers) {
					t.Errorf("%s the process has the nodes %v, want %v", when, f.nodes, numbers)
				}
			})
		}
		f.assign(n, 5, 1, 2, 3)
		want("at first", time.Millisecond, 1, 2, 3)
		f.assign(n, 6, 1, 2, 4)
		want("while a node leaves", farewell/2, 1, 2, 4, 3)
		want("after it has left", farewell/2+time.Millisecond, 1, 2, 4)
		f.with(func() { f.dead = true })
		want("after the process has died", lookEvery+time.Millisecond, 1, 2, 4)
		if f.with(func() { f.status.Hidden = true }); f.opens != 2 || !n.Describe().Relay {
			t.Errorf("%d processes were opened, and the node is %+v", f.opens, n.Describe())
		}
		n.learn(roster{Index: 5, Nodes: []spec.Node{listed(9)}})
		want("after an older list", time.Second, 1, 2, 4)
		n.learn(roster{Index: 8, Nodes: []spec.Node{listed(1), listed(2), listed(4), listed(5)}})
		want("after a newer list", time.Second, 1, 2, 4, 5)
		f.assign(n, 9, 1, 2)
		want("after a newer assignment", time.Second, 1, 2)
		if n.Describe().Relay {
			t.Error("a node behind a NAT stays a relay")
		}
	})
}

func TestRelayFollowsItsEntry(t *testing.T) {
	n, f := newNode(t)
	for _, c := range []struct {
		status mesh.Status
		relay  bool
	}{
		{mesh.Status{Open: true}, true},
		{mesh.Status{Entry: mesh.Shut}, true}, // the last one
		{mesh.Status{Open: true, Entry: mesh.Shut, OpenHome: true}, false},
		{mesh.Status{Open: true, Entry: mesh.Shut}, false},
		{mesh.Status{Open: true}, false},
		{mesh.Status{Open: true, Entry: mesh.Reached}, true},
	} {
		if f.status = c.status; n.Up() != nil || n.Describe().Relay != c.relay {
			t.Errorf("after %+v the node is %+v", c.status, n.Describe())
		}
	}
}

func TestTurns(t *testing.T) {
	nodes := []spec.Node{listed(1), listed(2), listed(3), listed(4), listed(5), listed(6)}
	for i := range nodes {
		nodes[i].Addr = netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)})
	}
	nodes[0].Role, nodes[5].Status = spec.RoleManager, spec.NodeDown
	nodes[3].ListenAddr, nodes[4].ListenAddr = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.1")
	turn := func() (numbers []int) {
		for i := range nodes {
			if hasTurn(nodes, nodes[i].ID) {
				numbers = append(numbers, nodes[i].Number)
			}
		}
		return numbers
	}
	if nodes[5].Mesh = nil; turn() != nil {
		t.Error("a node moves before all have started the mesh")
	}
	nodes[5].Mesh = listed(6).Mesh
	for _, want := range [][]int{{4, 5}, {2}, {3}, {1}, nil} {
		if got := turn(); !slices.Equal(got, want) {
			t.Fatalf("nodes %v move, want %v", got, want)
		}
		for _, number := range want {
			nodes[number-1].Addr, nodes[number-1].ListenAddr = spec.MeshAddr(number), netip.Addr{}
		}
	}
}

// TestDoor: a worker keeps links and connections for managers from its own servers, and leaves the others unread.
func TestDoor(t *testing.T) {
	n, f := newNode(t)
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err = errors.Join(err, n.Up()); err != nil {
		t.Fatal(err)
	}
	door := n.Door(ln)
	defer door.Close()
	dial := func(parts ...string) net.Conn {
		c, err := new(net.Dialer).DialContext(t.Context(), "tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		for _, part := range parts {
			_, _ = io.WriteString(c, part)
		}
		return c
	}
	dial()                                                                // says nothing, and holds nobody up
	_, _ = io.ReadAll(dial(mesh.LinkGreeting[:3], mesh.LinkGreeting[3:])) // until the agent closes its copy
	f.with(func() {
		if f.links != 1 {
			t.Errorf("the process has got %d links", f.links)
		}
	})
	if tls.Client(dial(), &tls.Config{ServerName: "x", NextProtos: []string{peer.ProtoAPI}}).HandshakeContext(t.Context()) == nil {
		t.Error("a handshake without a manager has succeeded")
	}
	_ = dial("GET /health HTTP/1.0\r\n").(*net.TCPConn).CloseWrite()
	c, err := door.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if b, _ := io.ReadAll(c); string(b) != "GET /health HTTP/1.0\r\n" {
		t.Errorf("the node's server gets %q", b)
	}
}
