package routecerts

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/routes/certpem"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// manager is a state without Raft, with the nodes edge and inner, and a running Keeper.
type manager struct {
	*testing.T
	keeper *Keeper

	mu      sync.RWMutex
	st      *state.State
	changed chan struct{}
}

func newManager(t *testing.T) *manager {
	m := &manager{T: t, st: state.New(), changed: make(chan struct{})}
	m.must(state.Command{InitCluster: &state.InitCluster{
		Cluster: state.Cluster{ID: "cluster"}, DefaultNetwork: "default", Level: state.Level,
	}})
	for i, name := range []string{"edge", "inner"} {
		m.must(state.Command{UpsertNode: &state.UpsertNode{Node: spec.Node{
			ID: name, Name: name, Role: spec.RoleManager, Addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}),
			ControlPort: 2377, GossipPort: 7946, Level: state.Level,
		}}})
	}
	m.keeper = New(Config{Read: m.read, Next: m.next, Propose: m.propose, Log: slog.New(slog.DiscardHandler)})
	var running sync.WaitGroup
	running.Go(func() { m.keeper.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return m
}

func (m *manager) read(fn func(*state.State)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	fn(m.st)
}

func (m *manager) next() <-chan struct{} {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.changed
}

func (m *manager) propose(_ context.Context, c state.Command) (state.Result, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.st.Apply(m.st.Index()+1, c.Stamped(state.Level))
	close(m.changed)
	m.changed = make(chan struct{})
	return r, r.Err
}

func (m *manager) must(c state.Command) {
	m.Helper()
	if _, err := m.propose(m.Context(), c); err != nil {
		m.Fatal(err)
	}
}

// serve creates a service with routes for hosts.
func (m *manager) serve(name string, hosts ...string) {
	m.Helper()
	sp := spec.ServiceSpec{Name: name, Task: spec.TaskSpec{Command: []string{"true"}}}
	for _, host := range hosts {
		sp.Routes = append(sp.Routes, spec.Route{Host: host, Port: 80})
	}
	m.must(state.Command{CreateService: &state.CreateService{ID: name, Spec: sp}})
}

// await waits until a host is as ok wants.
func (m *manager) await(name string, ok func(state.Host) bool) state.Host {
	m.Helper()
	for limit := time.After(2 * time.Minute); ; {
		changed := m.next()
		h, _ := m.keeper.look(name)
		if ok(h) {
			return h
		}
		select {
		case <-changed:
		case <-limit:
			m.Fatalf("%s stays %+v", name, h)
		}
	}
}

func isIssued(h state.Host) bool { return h.Issued != nil }

func (m *manager) fetch(node string, since uint64) (*shoalv1.ProxyCertificatesResponse, error) {
	return m.keeper.Changes(m.Context(), &shoalv1.ProxyCertificatesRequest{Node: node, Since: since})
}

func TestClusterCASignsRenewsAndRemoves(t *testing.T) {
	m := newManager(t)
	m.serve("shop", "*.shop.org")
	first := m.await("*.shop.org", isIssued).Issued
	ca, err := m.keeper.Authority(t.Context())
	if err != nil || strings.Contains(string(ca), "PRIVATE KEY") {
		t.Fatalf("the CA: %v\n%s", err, ca)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	leaf, _ := certpem.Leaf(first.Chain)
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "www.shop.org"}); err != nil {
		t.Error(err)
	}
	replace := func(issued state.Issued) {
		m.must(state.Command{ChangeCertificates: &state.ChangeCertificates{
			Changes: []state.CertificateChange{{Host: "*.shop.org", Issued: &issued}},
		}})
	}
	soon := *first
	soon.RenewFrom = time.Now().Add(50 * time.Millisecond).UnixMilli()
	replace(soon)
	second := *m.await("*.shop.org", func(h state.Host) bool { return !bytes.Equal(h.Issued.Key, first.Key) }).Issued

	m.must(state.Command{RemoveService: &state.RemoveService{Ref: "shop"}})
	m.await("*.shop.org", func(h state.Host) bool { return h.Unused > 0 && h.Issued != nil })
	second.Expires = time.Now().Add(50 * time.Millisecond).UnixMilli()
	replace(second)
	m.await("*.shop.org", func(h state.Host) bool { return h.Issued == nil })
}

func TestNodesGetOnlyChanges(t *testing.T) {
	m := newManager(t)
	var hosts []string
	for i := range batch + 1 {
		hosts = append(hosts, fmt.Sprintf("h%03d.test", i))
	}
	m.serve("many", hosts...)
	m.await(hosts[batch], isIssued)
	all, err := m.fetch("edge", 0)
	if err != nil || !all.All || len(all.Hosts) != len(hosts) || len(all.Hosts[0].Key) == 0 {
		t.Fatalf("%d hosts: %v", len(all.GetHosts()), err)
	}
	m.serve("one", "one.test")
	m.await("one.test", isIssued)
	one, err := m.fetch("edge", all.Index)
	if err != nil || one.All || len(one.Hosts) != 1 || len(one.Hosts[0].Key) == 0 {
		t.Fatalf("%d hosts: %v", len(one.GetHosts()), err)
	}
	infos := m.keeper.Describe([]string{hosts[0], "one.test"})
	if got := fmt.Sprint(infos[hosts[0]].Behind, infos["one.test"].Behind); got != "[inner] [inner edge]" {
		t.Errorf("behind: %s", got)
	}
	m.must(state.Command{RemoveService: &state.RemoveService{Ref: "one"}})
	if gone, err := m.fetch("edge", one.Index); err != nil || len(gone.Hosts) != 1 || len(gone.Hosts[0].Key) > 0 {
		t.Errorf("after the removal: %d hosts: %v", len(gone.GetHosts()), err)
	}
}

func TestOnlyProxiesGetKeys(t *testing.T) {
	m := newManager(t)
	m.must(state.Command{UpdateProxy: &state.UpdateProxy{Settings: state.ProxySettings{
		Proxy: spec.Proxy{Constraints: []string{"node.name==edge"}},
	}}})
	m.serve("shop", "shop.test")
	for node, want := range map[string]bool{"edge": true, "inner": false, "unknown": false} {
		_, keys := m.fetch(node, 0)
		_, challenges := m.keeper.Challenges(node)
		for _, err := range []error{keys, challenges} {
			if (err == nil) != want || err != nil && connect.CodeOf(err) != connect.CodePermissionDenied {
				t.Errorf("node %s: %v", node, err)
			}
		}
	}
}
