package peer

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// lapsed returns credentials whose certificate ended, or begins, a year from now.
func lapsed(t *testing.T, root *Root, id, role string, years int) *Credentials {
	t.Helper()
	s := Subject{ID: id, Role: role, Cluster: testCluster, Serial: 2}
	c, at := certified(t, root, s), time.Now().AddDate(years, 0, 0)
	der, err := root.signFor(c.Signer().Public(), s, at, at.Add(CertificateLife))
	if err == nil {
		err = c.Set([][]byte{der}, [][]byte{root.Cert.Raw})
	}
	if err != nil || !c.Lapsed() || !c.Due() {
		t.Fatalf("lapsed: %v, due: %v, %v", c.Lapsed(), c.Due(), err)
	}
	return c
}

func TestLapsedCertificates(t *testing.T) {
	root, foreign := newRoot(t, testCluster, nil), newRoot(t, testCluster, nil)
	nodes := &list{index: 9, roles: map[string]string{"leader": spec.RoleManager, "manager": spec.RoleManager, "worker": spec.RoleWorker}}
	p := New(Config{Credentials: certified(t, root, Subject{ID: "leader", Role: spec.RoleManager}), Standing: nodes.standing})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	api, _ := p.Listen(ln)
	srv := p.Server(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), slog.New(slog.DiscardHandler), nil)
	go srv.Serve(api) //nolint:errcheck // it ends with Close
	defer func() { _ = errors.Join(ln.Close(), srv.Close()) }()
	bridged := func(c *Credentials) *Credentials {
		if err := c.Bridge(func() (*Root, error) { return root, nil }); err != nil || !c.Lapsed() {
			t.Fatalf("the interim certificate counts as the node's own: %v", err)
		}
		return c
	}
	stranger := lapsed(t, foreign, "worker", spec.RoleWorker, -1)
	if err := stranger.SetRoots([][]byte{root.Cert.Raw}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		creds  *Credentials
		client func(*Peer) *http.Client
		path   string
		want   bool
	}{
		{"an expired worker renews", lapsed(t, root, "worker", spec.RoleWorker, -1), (*Peer).Renewals, renewPath, true},
		{"so does one certified by a wrong clock", lapsed(t, root, "worker", spec.RoleWorker, 1), (*Peer).Renewals, renewPath, true},
		{"it does nothing else", lapsed(t, root, "worker", spec.RoleWorker, -1), (*Peer).Renewals, LeaderPath, false},
		{"nor in the usual way", lapsed(t, root, "worker", spec.RoleWorker, -1), (*Peer).Managers, renewPath, false},
		{"a removed worker", lapsed(t, root, "removed", spec.RoleWorker, -1), (*Peer).Renewals, renewPath, false},
		{"another CA", stranger, (*Peer).Renewals, renewPath, false},
		{"a manager without the CA's key", lapsed(t, root, "manager", spec.RoleManager, -1), (*Peer).Renewals, renewPath, false},
		{"a worker that was promoted", lapsed(t, root, "manager", spec.RoleWorker, -1), (*Peer).Renewals, renewPath, false},
		{"a manager bridges", bridged(lapsed(t, root, "manager", spec.RoleManager, -1)), (*Peer).Managers, LeaderPath, true},
		{"a removed one gains nothing", bridged(lapsed(t, root, "removed", spec.RoleManager, -1)), (*Peer).Managers, LeaderPath, false},
		{"a worker doesn't bridge", bridged(lapsed(t, root, "worker", spec.RoleWorker, -1)), (*Peer).Managers, LeaderPath, false},
	} {
		caller := New(Config{Credentials: c.creds})
		resp, err := c.client(caller).Get("http://" + ln.Addr().String() + c.path)
		if got := err == nil && resp.StatusCode == http.StatusOK; got != c.want {
			t.Errorf("%s: %+v, %v", c.name, resp, err)
		}
		if err == nil {
			resp.Body.Close()
		}
		caller.Close()
	}
}
