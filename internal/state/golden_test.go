package state

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/versionstest"
	"github.com/shoalnet/shoal/spec"
)

// TestReleaseAndCurrent applies a log with every kind of command, here and in the last release. Both have the same state
// after each entry. At any entry, each can also continue from the other's snapshot.
func TestReleaseAndCurrent(t *testing.T) {
	versionstest.Need(t)
	c := &cluster{tb: t, s: New(), now: 1_000_000, nodes: map[string]*simNode{}, strict: true, level: versionstest.Level}
	everyKind(c)

	snapshots := map[int][]byte{}
	var states [][]byte
	var refused []bool
	s := New()
	for i, b := range c.log {
		r := applyLog(t, s, i, b)
		snap, err := s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		states, refused = append(states, snap), append(refused, r.Err != nil)
		snapshots[i+1] = snap
	}
	out := replayInRelease(t, c.log, snapshots)
	// same compares states by what this build reads and writes of them.
	same := func(what string, n int, got, want []byte) {
		t.Helper()
		s, err := Restore(got)
		if err != nil {
			t.Fatalf("%s %d: %v\n%s", what, n, err, got)
		}
		if b, err := s.Snapshot(); err != nil || !bytes.Equal(b, want) {
			t.Fatalf("%s %d the state is another (%v):\n%s\nwant\n%s", what, n, err, b, want)
		}
	}
	end := states[len(states)-1]
	for i := range c.log {
		if (out.Refused[i] != "") != refused[i] {
			t.Errorf("entry %d, %s: this build refuses it: %t, the release says %q", i+1, c.log[i], refused[i], out.Refused[i])
		}
		same("after entry", i+1, out.States[i], states[i])
		same("this build, then the release from entry", i+1, out.Ends[i+1], end)
		s, err := Restore(out.States[i])
		if err != nil {
			t.Fatal(err)
		}
		for k := i + 1; k < len(c.log); k++ {
			applyLog(t, s, k, out.Log[k])
		}
		got, err := s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		same("the release, then this build from entry", i+1, got, end)
	}
	t.Logf("%d entries", len(c.log))
}

// replayed is the output of testdata/replay.go.
type replayed struct {
	Log, States [][]byte
	Refused     []string
	Ends        map[int][]byte
}

// replayInRelease applies a log with the last release: from the start, and from each of the snapshots.
func replayInRelease(t *testing.T, log [][]byte, snapshots map[int][]byte) (out replayed) {
	t.Helper()
	replay := versionstest.Program(t, "../..", "replay", "testdata/replay.go")
	stdin, err := json.Marshal(map[string]any{"Log": log, "Snapshots": snapshots})
	if err != nil {
		t.Fatal(err)
	}
	var errs bytes.Buffer
	cmd := exec.Command(replay)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), &errs
	b, err := cmd.Output()
	if err != nil {
		t.Fatalf("the release: %v\n%s", err, errs.Bytes())
	}
	if err := json.Unmarshal(b, &out); err != nil {
		t.Fatal(err)
	}
	return out
}

func applyLog(t *testing.T, s *State, i int, b []byte) Result {
	t.Helper()
	cmd, err := Decode(b)
	if err != nil {
		t.Fatalf("entry %d, %s: %v", i+1, b, err)
	}
	return s.Apply(uint64(i+1), cmd)
}

// everyKind has every kind of command of the cluster's level in the log, taken and, where
// that can be, refused.
func everyKind(c *cluster) {
	c.Helper()
	root := func(n string) Root {
		return Root{Cert: []byte("cert" + n), Key: []byte("key" + n), Cross: []byte("cross" + n), Digest: "digest" + n, Created: c.now}
	}
	key := func(n string) []byte { return []byte(strings.Repeat(n, 16)) }
	c.must(Command{InitCluster: &InitCluster{Cluster: Cluster{ID: "clusteraaaaa", Created: c.now}, DefaultNetwork: c.id("net"), Level: c.level,
		Trust: &Trust{Roots: []Root{root("1")}, Tokens: map[string]JoinToken{spec.RoleManager: {Secret: "m"}, spec.RoleWorker: {Secret: "w"}},
			Gossip: []GossipKey{{Generation: 1, Key: key("k1"), Primary: true}}, Unlock: "u", UnlockGeneration: 1}}})
	refuse := func(cmd Command) {
		c.Helper()
		if r := c.apply(cmd); r.Err == nil {
			c.Fatalf("%s was taken", c.log[len(c.log)-1])
		}
	}
	refuse(Command{RaiseLevel: &RaiseLevel{Level: c.level}})
	ns := c.joinAll(4)
	app := c.network("app", "10.9.0.0/24")
	c.network("six", "fd00:9::/64")
	c.must(Command{CreateNetwork: &CreateNetwork{Network: spec.Network{ID: c.id("net"), Name: "inside", Internal: true, Options: map[string]string{"icc": "false"}, Labels: map[string]string{"a": "b"}}}})
	refuse(Command{CreateNetwork: &CreateNetwork{Network: spec.Network{ID: c.id("net"), Name: "app"}}})
	c.must(Command{UpdateNode: &UpdateNode{Ref: ns[1].id, SetLabels: map[string]string{"rack": "1"}}})
	web := svcSpec("web", 3, "app", "six")
	web.Task.Env = []string{"A=1"}
	web.Ports = []spec.Port{{Protocol: "tcp", Target: 80, Published: 8080, Mode: spec.PortIngress}}
	web.Constraints = []string{"node.labels.rack!=9"}
	svc := c.service(web)
	c.settle()
	refuse(Command{CreateService: &CreateService{ID: c.id("svc"), Spec: web}})
	c.scale("web", 5)
	c.settle()
	web.Replicas, web.Task.Env = 4, []string{"A=2"}
	c.must(Command{UpdateService: &UpdateService{Ref: "web", Spec: &web}})
	c.settle()
	refuse(Command{UpdateService: &UpdateService{Ref: "web", Version: 1, Spec: &web}})
	if r := c.run("one", "n2", spec.NetworkAttachment{Network: "app", Aliases: []string{"db"}}); r.Err != nil {
		c.Fatalf("%v", r.Err)
	}
	c.settle()
	c.must(Command{ConnectNetwork: &ConnectNetwork{Network: "inside", Target: "one"}})
	c.must(Command{ConnectNetwork: &ConnectNetwork{Network: "inside", Target: "web"}})
	c.settle()
	c.must(Command{DisconnectNetwork: &DisconnectNetwork{Network: "app", Target: "one"}})
	c.settle()
	refuse(Command{RemoveNetwork: &RemoveNetwork{Ref: "app"}})
	c.down(ns[2])
	c.settle()
	c.back(ns[2])
	c.avail(ns[1], spec.AvailabilityDrain)
	c.settle()
	// Replicas crash and are replaced; on a node that stays: see TestNodeRemovedWithHistory.
	ns[0].fate = func(spec.Task) spec.TaskState { return spec.TaskFailed }
	for range 20 {
		c.round()
	}
	ns[0].fate = nil
	c.settle()
	manager := spec.RoleManager
	c.must(Command{UpdateNode: &UpdateNode{Ref: "n2", Role: &manager}})
	c.must(Command{Certify: &Certify{Node: ns[1].id, Role: manager, Root: "digest1", End: c.now + 1000}})
	refuse(Command{Certify: &Certify{Node: ns[1].id, Role: spec.RoleWorker, Root: "digest1"}})
	c.must(Command{RotateToken: &RotateToken{Role: spec.RoleWorker, Secret: "w2", OldHash: []byte("h"), Now: c.now}})
	c.must(Command{RotateRoot: &RotateRoot{Root: root("2")}})
	c.must(Command{DropRoot: &DropRoot{Digest: "digest1"}})
	c.must(Command{SetGossipKeys: &SetGossipKeys{Was: 1, Keys: []GossipKey{{Generation: 1, Key: key("k1"), Primary: true}, {Generation: 2, Key: key("k2")}}}})
	refuse(Command{SetGossipKeys: &SetGossipKeys{Was: 7, Keys: []GossipKey{{Generation: 8, Key: key("k8"), Primary: true}}}})
	c.must(Command{RotateUnlock: &RotateUnlock{Key: "u2", Was: 1}})
	c.must(Command{StopTask: &StopTask{Ref: "one", Remove: true}})
	c.settle()
	c.down(ns[3])
	c.must(Command{RemoveNode: &RemoveNode{Ref: ns[3].id, Force: true}})
	c.settle()
	c.must(Command{RemoveService: &RemoveService{Ref: svc.ID}})
	c.settle()
	c.must(Command{RemoveNetwork: &RemoveNetwork{Ref: app.Name}})
	secretsAndRestarts(c)
	always := spec.RestartAlways
	c.must(Command{UpdateTask: &UpdateTask{Ref: "three", Restart: &always}})
	refuse(Command{SetEncryption: &SetEncryption{}})
	c.must(Command{ReportLAN: &ReportLAN{Node: ns[0].id, Devices: []spec.Device{{Name: "eth0"}}}})
	for _, cmd := range []func(spec.Blob) Command{
		func(b spec.Blob) Command { return Command{CreateBlob: &CreateBlob{Blob: b}} },
		func(b spec.Blob) Command { return Command{ReplaceBlob: &ReplaceBlob{Blob: b}} },
	} {
		id := c.id("blob")
		c.must(cmd(spec.Blob{ID: id, Kind: spec.KindSecret, Name: "pw", Data: []byte(id)}))
	}
	c.must(Command{ReportVolumes: &ReportVolumes{Node: ns[0].id, Index: c.s.Index(), Found: []FoundVolume{{Name: "kept", Created: 1}}}})
	refuse(Command{MoveVolume: &MoveVolume{ID: c.id("move"), Name: "nosuch", To: "n2"}})
	pool := svcSpec("pool", 7)
	pool.Spread = []string{"node.labels.rack"}
	c.service(pool)
	c.settle()
	c.avail(ns[1], spec.AvailabilityActive)
	c.must(Command{UpdateService: &UpdateService{Ref: "pool", Rebalance: true}})
	c.settle()
	c.must(Command{UpdateCluster: &UpdateCluster{Settings: Settings{TaskHistory: new(int64(2))}}})
	refuse(Command{OpenCluster: &OpenCluster{}})
	refuse(Command{JudgeCanary: &JudgeCanary{Service: "nosuch", Round: 1, Now: c.now}})
	c.must(Command{UpdateProxy: &UpdateProxy{}})
	c.must(Command{ChangeCertificates: &ChangeCertificates{}})
	refuse(Command{ChangeAddress: &ChangeAddress{Ref: "nosuch", Remove: true}})
	record := AuditRecord{Entry: spec.AuditEntry{User: "root", Action: "user create", Object: "ann"}}
	ann := &spec.User{ID: c.id("user"), Name: "ann", Role: spec.RoleView, Invitation: []byte("1")}
	c.must(Command{ChangeUser: &ChangeUser{Create: ann}, Audit: &record})
	c.must(Command{RecordAudit: &RecordAudit{Entries: []AuditRecord{record}}})
	c.must(Command{EndLeases: &EndLeases{Tasks: []string{"nosuch"}}, Request: &Request{ID: "once"}})
	c.must(Command{ForgetRequests: &ForgetRequests{Through: uint64(len(c.log))}})
	c.must(Command{NoteRemoteChange: &spec.RemoteChange{}})
	c.must(Command{HoldLease: &HoldLease{Task: "nosuch", Holder: "agent"}})
	c.cut(c.sorted()[0], false)
	c.mend(c.sorted()[0])
	private := []Private{{Name: spec.PrivateName{Network: "nosuch", Name: "pool"}}}
	c.must(Command{UpdateService: &UpdateService{Ref: "pool", Rebalance: true}}.Hiding(private))
	members := svcSpec("members", 2)
	stable(&members)
	c.service(members)
	c.settle()
	outside := svcSpec("outside", 0)
	outside.Backends = []string{"192.0.2.7:5432"}
	c.observe(c.service(outside).ID, func(o *spec.Outside) { o.Servers[0].Health = spec.BackendUp })
	refuse(Command{Convert: &Convert{Network: "nosuch"}})
	c.must(Command{EnableMesh: &EnableMesh{}})
	c.must(Command{ReportImage: &ReportImage{Node: c.sorted()[0].id, Task: "nosuch", Now: c.now}})
	c.pass(2000)
	c.must(Command{StepClock: &StepClock{By: 2000}})
	c.must(Command{SetLapses: &SetLapses{Lapses: []Lapse{{Node: c.sorted()[0].id, CertEnd: c.now - 1, Seen: c.now}}}})
	c.must(Command{UpdateProxy: &UpdateProxy{Settings: ProxySettings{Issuer: spec.Issuer{Challenge: spec.ChallengeTLSALPN}}}})
	job := c.scheduled()
	c.must(c.stepOf(job, true))
	refuse(Command{UpdateService: &UpdateService{Ref: job.ID, Run: true}})
	c.must(Command{NoteVariants: &NoteVariants{Images: []Variants{{Digest: "sha256:1", Platforms: []string{"linux/amd64"}}}}})
	c.must(Command{NoteDeploy: &NoteDeploy{Stack: "shop", Services: []string{"shop_web"}, Now: c.now}})

	v := reflect.TypeFor[Command]()
	for i := range v.NumField() {
		f := v.Field(i)
		if level, _ := strconv.Atoi(f.Tag.Get("level")); f.Type.Kind() != reflect.Pointer || level > c.level {
			continue
		}
		name := jsonName(f)
		found := false
		for _, b := range c.log {
			found = found || strings.Contains(string(b), `"`+name+`":`)
		}
		if !found {
			c.Errorf("no %s is in the log", name)
		}
	}
}

// secretsAndRestarts adds a database with a secret, and a task that is renamed and starts again.
func secretsAndRestarts(c *cluster) {
	c.Helper()
	c.must(Command{CreateBlob: &CreateBlob{Blob: spec.Blob{ID: c.id("blob"), Kind: spec.KindSecret, Name: "key", Data: []byte("x"), Created: c.now}}})
	c.must(Command{UpdateBlob: &UpdateBlob{Kind: spec.KindSecret, Ref: "key", Labels: map[string]string{"a": "b"}, Updated: c.now}})
	c.containersOn()
	sp := svcSpec("db", 2)
	database(&sp)
	sp.Task.Secrets = []spec.BlobRef{{Name: "key"}}
	sp.Update = &spec.UpdateConfig{Parallelism: 1, Order: spec.StartFirst}
	db := c.service(sp)
	c.settle()
	c.change(db.ID, env("2"))
	c.settle()
	c.must(Command{UpdateService: &UpdateService{Ref: db.ID, Rollback: true}})
	c.settle()
	c.fail(c.live(db.ID)[0])
	c.settle()
	c.must(Command{RemoveService: &RemoveService{Ref: db.ID}})
	c.settle()
	c.must(Command{RemoveBlob: &RemoveBlob{Kind: spec.KindSecret, Ref: "key"}})
	if r := c.run("two", "n1"); r.Err != nil {
		c.Fatalf("%v", r.Err)
	}
	c.settle()
	c.must(Command{RenameTask: &RenameTask{Ref: "two", Name: "three"}})
	c.must(Command{StopTask: &StopTask{Ref: "three"}})
	c.settle()
	c.must(Command{StartTask: &StartTask{Ref: "three", Run: 1, Now: c.now}})
	c.settle()
}
