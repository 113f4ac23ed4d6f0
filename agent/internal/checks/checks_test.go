package checks

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/plane/dns"
	"github.com/shoalnet/shoal/internal/testkit/leaktest"
	"github.com/shoalnet/shoal/spec"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func nodeAt(i int, err error) nodeReply {
	return nodeReply{id: fmt.Sprint("id", i), name: fmt.Sprint("n", i), addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), port: 2377, manager: true, err: err}
}

func TestDoctorOnManagers(t *testing.T) {
	lost, refused := context.DeadlineExceeded, fmt.Errorf("dial: %w", unix.ECONNREFUSED)
	silent := []spec.Peer{{ID: "id2"}, {ID: "id3"}}
	noLeader, expired := errors.New("no leader"), &peer.HandshakeError{Err: peer.ErrNotNow}
	for _, c := range []struct {
		name     string
		replies  []nodeReply
		silent   []spec.Peer
		noLeader error
		want     []string
	}{
		{"all well", []nodeReply{nodeAt(2, nil), nodeAt(3, nil)}, nil, nil, []string{"ok the leader responds"}},
		{"one down", []nodeReply{nodeAt(2, refused), nodeAt(3, nil)}, silent, nil, []string{"warn 1 of 3 managers down: n2 (192.0.2.2); if another one fails", "systemctl start shoal"}},
		{"no quorum", []nodeReply{nodeAt(2, lost), nodeAt(3, refused)}, silent, noLeader, []string{"error no quorum", "n2 (192.0.2.2), n3 (192.0.2.3)", "--force-new-cluster"}},
		{"no leader yet", []nodeReply{nodeAt(2, nil), nodeAt(3, nil)}, nil, noLeader, []string{"error the managers have no leader", "systemctl restart shoal"}},
		{"certificates", []nodeReply{nodeAt(2, expired), nodeAt(3, expired)}, nil, noLeader, []string{"error no leader accepts this node", "reject each other's certificates", "date -u"}},
		{"a wrong clock there", []nodeReply{nodeAt(2, expired), nodeAt(3, nil)}, nil, nil, []string{"ok the leader responds"}},
		{"control port closed", []nodeReply{nodeAt(2, lost), nodeAt(3, nil)}, nil, nil, []string{"warn this node can't connect to 2377/tcp of n2 (192.0.2.2)", "open 2377/tcp"}},
		{"control port closed to all", []nodeReply{nodeAt(2, lost), nodeAt(3, lost)}, nil, noLeader, []string{"error this node can't connect to 2377/tcp of n2 (192.0.2.2), n3 (192.0.2.3)", "nothing can be changed", "open 2377/tcp"}},
	} {
		got := doctortest.Lines(managerFindings(true, c.replies, c.silent, c.noLeader))
		doctortest.Says(t, c.name, got, c.want...)
		if strings.Count(got, "\n") > 0 {
			t.Errorf("%s: more than one line:\n%s", c.name, got)
		}
	}
}

func TestDoctorOnGossip(t *testing.T) {
	n2, n3 := spec.Peer{ID: "id2", Name: "n2", Addr: netip.MustParseAddr("192.0.2.2")}, spec.Peer{ID: "id3", Name: "n3", Addr: netip.MustParseAddr("192.0.2.3")}
	for _, c := range []struct {
		name    string
		silent  []spec.Peer
		replies []nodeReply
		want    []string
	}{
		{"port closed", []spec.Peer{n2}, []nodeReply{nodeAt(2, nil)}, []string{"warn a firewall probably drops gossip between self and n2 (192.0.2.2)", "open 7946/tcp and 7946/udp"}},
		{"agent stopped", []spec.Peer{n2}, []nodeReply{nodeAt(2, unix.ECONNREFUSED)}, []string{"warn the agent doesn't run on n2 (192.0.2.2)", "systemctl start shoal"}},
		{"machine off", []spec.Peer{n2}, []nodeReply{nodeAt(2, context.DeadlineExceeded)}, []string{"warn no response from n2 (192.0.2.2)", "check that the machine is up"}},
		{"cut off", []spec.Peer{n2, n3}, []nodeReply{nodeAt(2, context.DeadlineExceeded)}, []string{"error none of the 2 other nodes responds", "ip addr"}},
	} {
		doctortest.Says(t, c.name, doctortest.Lines(gossipFindings("self", c.silent, c.replies, 2, 7946)), c.want...)
	}
	if got := gossipFindings("self", nil, []nodeReply{nodeAt(2, nil)}, 2, 7946); got != nil {
		t.Errorf("all respond: %v", got)
	}
}

// TestAskClock compares clocks by the answers' Date headers.
func TestAskClock(t *testing.T) {
	for _, off := range []time.Duration{0, -3 * time.Hour, 40 * time.Second} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", time.Now().Add(off).UTC().Format(http.TimeFormat))
		}))
		ahead, err := askClock(t.Context(), srv.Client(), srv.URL)
		srv.Close()
		if err != nil || (ahead-off).Abs() > 2*time.Second {
			t.Errorf("a clock %s ahead: %s, %v", off, ahead, err)
		}
	}
}

func TestDoctorOnClocks(t *testing.T) {
	at := func(ahead ...time.Duration) (out []nodeReply) {
		for i, a := range ahead {
			r := nodeAt(i+2, nil)
			r.ahead = a
			out = append(out, r)
		}
		return out
	}
	doctortest.Says(t, "equal", doctortest.Lines(clockFindings("self", at(time.Second, -time.Second))), "ok the nodes' clocks agree")
	doctortest.Says(t, "this one", doctortest.Lines(clockFindings("self", at(3*time.Hour, 3*time.Hour))), "warn the clock of self is 3h0m behind that of most nodes", "timedatectl set-ntp true")
	doctortest.Says(t, "another", doctortest.Lines(clockFindings("self", at(0, 40*time.Second))), "warn the clock of n3 is 40s ahead of that of most nodes")
	doctortest.Says(t, "one of two", doctortest.Lines(clockFindings("self", at(time.Hour))), "warn the clock of self is 1h0m behind that of n2")
}

func TestDoctorOnServices(t *testing.T) {
	svc := func(name string, running, want int32) *shoalv1.Service {
		return &shoalv1.Service{Id: name, Spec: &shoalv1.ServiceSpec{Name: name, Replicas: want}, Running: running}
	}
	task := func(service string, state spec.TaskState, message string, attempt int32, created int64) *shoalv1.Task {
		return &shoalv1.Task{Service: service, Desired: spec.DesiredRunning, Attempt: attempt, CreatedMs: created, Status: &shoalv1.TaskStatus{State: state.String(), Message: message}, Spec: &shoalv1.TaskSpec{}}
	}
	pull := task("noimage", spec.TaskFailed, "image x:1 is not in registry r", 0, 1)
	pull.Status.Cause = &shoalv1.Cause{Code: cause.NoImage}
	pull.Spec.Container = &shoalv1.Container{Image: "x:1"}
	exit := task("crash", spec.TaskFailed, "exit status 3", 0, 1)
	exit.Status.ExitCode = 3
	got := doctortest.Lines(serviceFindings(&doctor.Cluster{
		Services: []*shoalv1.Service{svc("well", 2, 2), svc("lost", 0, 1), svc("noimage", 1, 3), svc("crash", 0, 1), svc("starting", 0, 1)},
		Tasks: []*shoalv1.Task{
			task("well", spec.TaskFailed, "exit status 1", 0, 1),
			task("lost", spec.TaskPending, "no node matches constraint node.labels.disk==ssd", 0, 1),
			pull, task("noimage", spec.TaskPreparing, "pulling x:1", 1, 2),
			exit, task("crash", spec.TaskPending, "restart 2 in 1 s", 1, 2),
			task("starting", spec.TaskStarting, "", 0, 1),
		},
	}))
	doctortest.Says(t, "services", got,
		"warn crash has 0 of 1 replicas: exit status 3: see the program's output with 'shoal svc logs crash'",
		"warn lost has 0 of 1 replicas: no node matches constraint node.labels.disk==ssd: add a node that fits",
		"warn noimage has 1 of 3 replicas: image x:1 is not in registry r: check the image with 'shoal image pull'")
	if n := strings.Count(got, "\n") + 1; n != 3 {
		t.Errorf("%d lines:\n%s", n, got)
	}
	for _, why := range []spec.Cause{cause.New(cause.WaitsForOld), cause.New(cause.WaitsForTurn, cause.Detail, "waits for replica slow.2")} {
		waits := task("slow", spec.TaskPending, cause.Text(why), 0, 1)
		waits.Status.Cause = api.Cause(why)
		got := doctortest.Lines(serviceFindings(&doctor.Cluster{Services: []*shoalv1.Service{svc("slow", 0, 1)}, Tasks: []*shoalv1.Task{waits}}))
		doctortest.Says(t, why.Code, got, "it starts by itself after that")
	}
	doctortest.Says(t, "nothing", doctortest.Lines(serviceFindings(&doctor.Cluster{})), "ok no problems with services")
}

func TestDoctorOnTheHost(t *testing.T) {
	nets := []spec.Network{{Name: "app", Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24")}}}
	doctortest.Says(t, "overlap", doctortest.Lines(subnetFindings(nets, []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}, nil)),
		"warn subnet 10.0.1.0/24 of network app overlaps this node's route to 10.0.0.0/16", "--subnet")
	doctortest.Says(t, "overlap with the nodes", doctortest.Lines(subnetFindings(nets, []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}, []netip.Addr{netip.MustParseAddr("10.0.7.1")})),
		"overlaps 10.0.0.0/16, where the nodes are", "fail: create the network again with another --subnet")
	doctortest.Says(t, "no overlap", doctortest.Lines(subnetFindings(nets, []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}, nil)), "ok no network overlaps")
	doctortest.Says(t, "resolver", doctortest.Lines(resolverFindings([]dns.FailedResolver{{Addr: netip.MustParseAddrPort("192.0.2.53:53"), Err: errors.New("timed out")}})),
		"warn resolver 192.0.2.53 doesn't answer (timed out)", "/etc/resolv.conf")
}
