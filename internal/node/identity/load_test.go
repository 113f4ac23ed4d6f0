package identity_test

import (
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/model/managerfiles"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/cache"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

func TestIdentitySurvives(t *testing.T) {
	dir := t.TempDir()
	id, err := load(dir, "n1")
	if err != nil {
		t.Fatal(err)
	}
	if len(id.NodeID) != spec.IDLen || id.Name != "n1" || id.Cluster.ID != "" {
		t.Errorf("a new identity is %+v", id)
	}
	id.Cluster = state.Cluster{ID: "c1", Pools: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, SubnetSize: 24, DataPathPort: 4789}
	id.Number, id.Role, id.Addr, id.ControlPort, id.GossipPort = 3, spec.RoleManager, netip.MustParseAddr("192.0.2.1"), 2377, 7946
	id.Managers = []string{"192.0.2.2:2377"}
	if err := id.Save(dir); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"n1", ""} { // as before, or not named
		got, err := load(dir, name)
		if err != nil || !reflect.DeepEqual(got, id) {
			t.Errorf("read back: %+v, %v\nwant %+v", got, err, id)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*.new*")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func noName() (string, error) { return "", errors.New("no name") }

// load is Load as New has it.
func load(dir, name string) (*identity.Identity, error) {
	return identity.Load(dir, name, noName, cache.Spare(dir), slog.New(slog.DiscardHandler))
}

// damages are what befalls a file. The last is the file of another node.
func damages(another []byte) map[string]func(path string) error {
	return map[string]func(path string) error{
		"absent":  os.RemoveAll,
		"empty":   func(p string) error { return os.Truncate(p, 0) },
		"cut":     func(p string) error { return os.Truncate(p, 40) },
		"garbage": func(p string) error { return os.WriteFile(p, []byte("\x00\x01garbage"), 0o600) },
		"null":    func(p string) error { return os.WriteFile(p, []byte("null"), 0o600) },
		"no node": func(p string) error { return os.WriteFile(p, []byte("{}"), 0o600) },
		"a directory": func(p string) error {
			return errors.Join(os.Remove(p), os.Mkdir(p, 0o700))
		},
		"another's": func(p string) error { return os.WriteFile(p, another, 0o600) },
	}
}

// memberDir is the data directory of a node in a cluster.
func memberDir(t *testing.T) (string, *identity.Identity) {
	t.Helper()
	dir := t.TempDir()
	_, root, err := control.NewTrust("c1")
	if err != nil {
		t.Fatal(err)
	}
	id := &identity.Identity{Format: identity.Format, NodeID: "abcdefghijkl", Name: "n1", Number: 3, Role: spec.RoleWorker, CA: root.Digest(),
		Cluster: state.Cluster{ID: "c1", DataPathPort: 4799}, Addr: netip.MustParseAddr("192.0.2.1"), ControlPort: 2377, GossipPort: 7946}
	creds, err := peer.NewCredentials()
	if err != nil {
		t.Fatal(err)
	}
	if err := identity.Certify(creds, root, id, 1); err != nil {
		t.Fatal(err)
	}
	a := &assignment.Assignment{}
	a.Index, a.Nodes = 7, []spec.Node{{ID: id.NodeID}}
	cache.New(cache.Config{
		DataDir: dir, Self: func() identity.Identity { return *id }, Saved: func(e error) { err = e },
		Latest: func() (*assignment.Assignment, bool) { return a, true },
	}).Save()
	if err := errors.Join(creds.Save(peer.Path(dir)), id.Save(dir), err); err != nil {
		t.Fatal(err)
	}
	return dir, id
}

// TestIdentityIsRecovered: whatever becomes of any one of node.json, its copy and
// assignment.json, or of two of them, the node knows who it is; of all three, it
// says so, and neither becomes another node nor writes anything.
func TestIdentityIsRecovered(t *testing.T) {
	another := []byte(`{"format":1,"node_id":"zzzzzzzzzzzz","name":"other","cluster":{"id":"c1"}}`)
	for name, damage := range damages(another) {
		for lost := range 8 { // which of the three
			dir, want := memberDir(t)
			for i, p := range []string{identity.Path(dir), durable.CopyOf(identity.Path(dir)), cache.Path(dir)} {
				if lost&(1<<i) != 0 {
					if err := damage(p); err != nil {
						t.Fatal(err)
					}
				}
			}
			before, _ := os.ReadFile(identity.Path(dir))
			id, err := load(dir, "new-name")
			if lost == 7 {
				// Another node's is told by the certificate, later: see LoadCredentials.
				if name == "another's" {
					if _, err := identity.LoadCredentials(dir, id, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "this is node zzzzzzzzzzzz") {
						t.Errorf("%s: all of them: %+v, %v", name, id, err)
					}
					continue
				}
				var e *identity.LostError
				after, _ := os.ReadFile(identity.Path(dir))
				if !errors.As(err, &e) || id.NodeID != want.NodeID || id.Cluster.ID != "c1" || !strings.Contains(err.Error(), "shoal leave --force") || strings.Contains(err.Error(), "\n") || string(before) != string(after) {
					t.Errorf("%s: all of them: %+v, %v", name, id, err)
				}
				continue
			}
			if err != nil || !reflect.DeepEqual(id, want) {
				t.Errorf("%s of %03b: %+v, %v", name, lost, id, err)
				continue
			}
			if !identity.SameFiles(identity.Path(dir), durable.CopyOf(identity.Path(dir))) && !(lost&2 != 0 && name == "a directory") {
				t.Errorf("%s of %03b: not mended", name, lost)
			}
		}
	}
}

// TestIdentityIsWhole: whatever bit of node.json is another, the second copy counts, also
// where what is left reads well.
func TestIdentityIsWhole(t *testing.T) {
	dir, want := memberDir(t)
	whole, err := os.ReadFile(identity.Path(dir))
	if err != nil {
		t.Fatal(err)
	}
	for i := range whole {
		b := slices.Clone(whole)
		b[i] ^= 1 << (i % 7)
		if err := os.WriteFile(identity.Path(dir), b, 0o600); err != nil {
			t.Fatal(err)
		}
		id, err := load(dir, "")
		if now, rerr := os.ReadFile(identity.Path(dir)); err != nil || rerr != nil || !reflect.DeepEqual(id, want) {
			t.Fatalf("byte %d of\n%s\nwas another: %+v, %v\nwant %+v", i, b, id, err, want)
		} else if string(now) != string(whole) && string(now) != string(b) {
			t.Errorf("byte %d was another: the file is\n%s", i, now)
		}
		if copied, err := os.ReadFile(durable.CopyOf(identity.Path(dir))); err != nil || string(copied) != string(whole) {
			if err := want.Save(dir); err != nil { // b is as good: a space or so
				t.Fatal(err)
			}
		}
	}
}

// TestIdentityOfBefore: a node whose version kept no copy has one after the first
// start; without its certificate, too, it is not a new node.
func TestIdentityOfBefore(t *testing.T) {
	dir, want := memberDir(t)
	if err := errors.Join(os.RemoveAll(filepath.Join(dir, "copy")), os.Remove(cache.Path(dir))); err != nil {
		t.Fatal(err)
	}
	if id, err := load(dir, ""); err != nil || !reflect.DeepEqual(id, want) || !identity.SameFiles(identity.Path(dir), durable.CopyOf(identity.Path(dir))) {
		t.Errorf("%+v, %v", id, err)
	}
	if err := errors.Join(os.RemoveAll(filepath.Join(dir, "copy")), os.Remove(identity.Path(dir)), os.Remove(peer.Path(dir)), os.WriteFile(managerfiles.Mark(dir), []byte("{}"), 0o600)); err != nil {
		t.Fatal(err)
	}
	var e *identity.LostError
	if id, err := load(dir, "n1"); !errors.As(err, &e) || id.Cluster.ID == "" {
		t.Errorf("with the mark of a manager only: %+v, %v", id, err)
	}
}

// TestIdentityRefusals: a node that was in no cluster is a new one when its file is
// damaged; what a newer version wrote is left as it is.
func TestIdentityRefusals(t *testing.T) {
	member := `{"format":1,"node_id":"abcdefghijkl","name":"n1","cluster":{"id":"c1"}}`
	for name, damage := range damages([]byte(`{"format":1,"name":"n1"}`)) {
		dir := t.TempDir()
		was, err := load(dir, "n1")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(filepath.Join(dir, "copy")); err != nil {
			t.Fatal(err)
		}
		if err := damage(identity.Path(dir)); err != nil {
			t.Fatal(err)
		}
		id, err := load(dir, "n1")
		if err != nil || id.NodeID == was.NodeID || id.Cluster.ID != "" {
			t.Errorf("%s: %+v, %v", name, id, err)
		}
		if again, err := load(dir, "n1"); err != nil || again.NodeID != id.NodeID {
			t.Errorf("%s: then %+v, %v", name, again, err)
		}
	}
	t.Run("of a newer version", func(t *testing.T) {
		dir, _ := memberDir(t)
		newer := `{"format":2,"node_id":"abcdefghijkl","name":"n1"}`
		if err := os.WriteFile(identity.Path(dir), []byte(newer), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := load(dir, "n1")
		if b, _ := os.ReadFile(identity.Path(dir)); err == nil || !strings.Contains(err.Error(), "has format 2, this version of shoal reads 1") || string(b) != newer {
			t.Errorf("%v; the file is %s", err, b)
		}
	})
	t.Run("no name", func(t *testing.T) {
		if _, err := load(t.TempDir(), ""); err == nil || err.Error() != "no name" {
			t.Error(err)
		}
	})
	t.Run("keeps its name in a cluster", func(t *testing.T) {
		dir := t.TempDir()
		if err := os.WriteFile(identity.Path(dir), []byte(member), 0o600); err != nil {
			t.Fatal(err)
		}
		id, err := load(dir, "n2")
		if b, _ := os.ReadFile(identity.Path(dir)); err != nil || id.Name != "n1" || string(b) != member {
			t.Errorf("got %+v, %v; the file is %s", id, err, b)
		}
	})
	t.Run("renamed while in no cluster", func(t *testing.T) {
		dir := t.TempDir()
		a, err := load(dir, "n1")
		if err != nil {
			t.Fatal(err)
		}
		b, err := load(dir, "n2")
		if err != nil || b.Name != "n2" || b.NodeID != a.NodeID {
			t.Errorf("got %+v, %v", b, err)
		}
	})
}
