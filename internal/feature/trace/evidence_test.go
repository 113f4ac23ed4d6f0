package trace

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/evidence"
)

// witnessed is what the nodes a and b answer about a connection from task c on a to task s on b.
type witnessed struct {
	firewall bool   // b computes a drop
	outcome  string // of the first packet; empty: the user may not send
	conns    map[string]*shoalv1.SeenConnection
	ways     map[string]*shoalv1.SeenWay
	old      bool // b has no evidence
}

func lostAt(node string, stage evidence.Stage, end, peer string) *shoalv1.SeenConnection {
	return &shoalv1.SeenConnection{Stage: uint32(stage), End: end, Peer: peer, Verdict: end + " at " + node, Ends: &shoalv1.SeenEnds{
		Protocol: "tcp", Kind: evidence.FromTask, Client: "10.0.1.2", ClientTask: "c", Asked: "10.0.1.3", AskedPort: 80, Server: "10.0.1.3", Port: 80, ServerTask: "s",
	}}
}

func (w witnessed) cluster() Cluster {
	task := func(name, node, addr string) *shoalv1.Task {
		return &shoalv1.Task{Id: name, Name: name, Node: node, Status: &shoalv1.TaskStatus{State: "running"},
			Attachments: []*shoalv1.Attachment{{Network: "n", Addrs: []string{addr}}}}
	}
	c := Cluster{Send: SendFirst, Tasks: []*shoalv1.Task{task("c", "a", "10.0.1.2"), task("s", "b", "10.0.1.3")},
		Nodes: []*shoalv1.NodeInfo{{Id: "a", Name: "a", Addr: "192.0.2.1"}, {Id: "b", Name: "b", Addr: "192.0.2.2"}}}
	c.Walk = func(_ context.Context, node string, _ *shoalv1.TraceRequest) (*shoalv1.TraceResponse, error) {
		r := &shoalv1.TraceResponse{End: Delivered, Task: "s", Src: "10.0.1.2", Dst: "10.0.1.3", DstPort: 80}
		if node == "a" {
			r.End, r.Task, r.Tunnel = Tunnel, "", &shoalv1.TraceTunnel{From: "192.0.2.1", To: "192.0.2.2"}
		} else if w.firewall {
			r.End, r.Task, r.Reason, r.Cause = Dropped, "", "rule 7", &shoalv1.Cause{Code: cause.HostFirewall}
		}
		return r, nil
	}
	c.Attempt = func(context.Context, string, *shoalv1.AttemptRequest) (*shoalv1.AttemptResponse, error) {
		if w.outcome == "" {
			return nil, connect.NewError(connect.CodePermissionDenied, errors.New("no right"))
		}
		return &shoalv1.AttemptResponse{Results: []*shoalv1.AttemptResponse_Result{{Outcome: w.outcome}}}, nil
	}
	c.Evidence = func(_ context.Context, node string, _ *shoalv1.EvidenceRequest) (*shoalv1.EvidenceResponse, error) {
		r := &shoalv1.EvidenceResponse{}
		if w.old && node == "b" {
			return nil, errors.New("too old")
		}
		if w.conns[node] != nil {
			r.Connections = append(r.Connections, w.conns[node])
		}
		if w.ways[node] != nil {
			r.Ways = append(r.Ways, w.ways[node])
		}
		return r, nil
	}
	return c
}

func TestSeenOverrulesComputed(t *testing.T) {
	type conns = map[string]*shoalv1.SeenConnection
	left, dropped := lostAt("a", evidence.FirstPacket, evidence.EndLeft, "b"), lostAt("b", evidence.FirstPacket, evidence.EndDropped, "")
	remembered := func(stage evidence.Stage, seconds int64) map[string]*shoalv1.SeenWay {
		return map[string]*shoalv1.SeenWay{"b": {Last: lostAt("b", stage, evidence.EndDropped, ""), Failed: 1, Failing: true, FailedAgoMs: 1000 * seconds}}
	}
	refused := lostAt("a", evidence.FirstAnswer, evidence.EndDropped, "")
	refused.Steps = []*shoalv1.TraceResponse_Step{{Where: "task c"}}
	refused.Later = refused.Steps
	const yes, no = evidence.Answered, evidence.Silent
	for want, w := range map[string]witnessed{
		`^reaches s at b \[computed only]$`:            {},
		`^reaches s at b \[seen]$`:                     {outcome: yes, ways: remembered(evidence.FirstPacket, 20)},
		`^dropped at a \(the last connection, 1s ago`:  {outcome: yes, ways: map[string]*shoalv1.SeenWay{"a": {Last: refused, Failing: true, FailedAgoMs: 1000}}},
		`^dropped at b \[seen]$`:                       {outcome: no, conns: conns{"a": left, "b": dropped}},
		`^dropped at b: rule 7 \[seen]$`:               {firewall: true, outcome: no, conns: conns{"a": left, "b": dropped}},
		`^dropped at a \[seen]$`:                       {firewall: true, outcome: no, conns: conns{"a": lostAt("a", evidence.FirstPacket, evidence.EndDropped, "")}},
		`^reaches s at b; warning: .*rule 7 \[seen]$`:  {firewall: true, outcome: yes, conns: conns{"b": lostAt("b", 0, "", "")}},
		`^left at a; it never arrives at b \[seen]$`:   {outcome: no, conns: conns{"a": left}},
		`^left at a \[seen]$`:                          {outcome: no, conns: conns{"a": left}, old: true},
		`^left at b; it never arrives at a \[seen]$`:   {outcome: no, conns: conns{"a": left, "b": lostAt("b", evidence.FirstAnswer, evidence.EndLeft, "a")}},
		`^lost: .* from a gets no answer \[seen]$`:     {outcome: no},
		`^dropped at b \(the last connection, 2s ago`:  {outcome: yes, ways: remembered(evidence.Reply, 2)},
		`^dropped at b \(the last connection, 3s ago`:  {ways: remembered(evidence.FirstPacket, 3)},
		`^reaches s at b; warning: .*failed, 2m0s ago`: {outcome: yes, ways: remembered(evidence.Reply, 120)},
	} {
		r, err := Run(t.Context(), w.cluster(), "c", "10.0.1.3:80")
		if err != nil {
			t.Fatal(err)
		}
		if !regexp.MustCompile(want).MatchString(r.Headline()) || r.Reaches != (want[:8] == "^reaches") || (r.Unseen != nil) != (w.old || w.outcome == "") {
			t.Errorf("%q, reaches: %t, unseen: %q; want %s", r.Headline(), r.Reaches, r.Unseen, want)
		}
	}
}

// TestRecentFailureIsNoted: a rule may spare the trace's own packet.
func TestRecentFailureIsNoted(t *testing.T) {
	way := &shoalv1.SeenWay{Last: lostAt("b", evidence.FirstPacket, evidence.EndDropped, ""), Failing: true, FailedAgoMs: 2000}
	r, err := Run(t.Context(), witnessed{outcome: evidence.Answered, ways: map[string]*shoalv1.SeenWay{"b": way}}.cluster(), "c", "10.0.1.3:80")
	if err != nil || r.Headline() != "reaches s at b [seen]" || len(r.Unseen) != 1 || !strings.Contains(r.Unseen[0], "failed, 2s ago: dropped at b") {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestConnectNeedsTheRight(t *testing.T) {
	c := witnessed{}.cluster()
	c.Send = SendConnection
	if r, err := Run(t.Context(), c, "c", "10.0.1.3:80"); connect.CodeOf(err) != connect.CodePermissionDenied {
		t.Errorf("%+v, %v; want the refusal", r, err)
	}
}
