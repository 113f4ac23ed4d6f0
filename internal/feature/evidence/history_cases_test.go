package evidence

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// priority names how much the node needs its capture.
func priority(p *player) string {
	return map[Priority]string{NoPriority: "none", LowPriority: "low", HighPriority: "high"}[p.CapturePriority(p.now)]
}

// ways describes the record's ways, and counts its faults.
func ways(p *player) string {
	var all []string
	for _, w := range p.Ways(p.now) {
		text := fmt.Sprintf("%s to %s: %d failed", w.Ends.Source, cmp.Or(w.Ends.Replica, w.Ends.Destination), w.Failed)
		if w.Failing {
			text += ", failing"
		}
		if w.Mixed {
			text += ", mixed"
		}
		all = append(all, text)
	}
	slices.Sort(all)
	for _, f := range p.Faults(p.Scene, p.now) {
		all = append(all, fmt.Sprintf("a fault of %d", len(f.Ways)))
	}
	return strings.Join(all, "; ")
}

// failures lists the counters of the metric.
func failures(p *player) string { return strings.TrimPrefix(fmt.Sprint(p.Failures), "map") }

// These parts of scripts take a second each.
const (
	dropped = " next >syn/drop 1s "
	stalled = " next handshake >data <data/lost 250ms <again/lost 750ms "
)

func TestCapturePriorityCases(t *testing.T) {
	check(t, priority, []row{
		{"nothing has happened",
			"1s",
			"none"},
		{"all is well",
			"success 1s",
			"none"},
		{"a drop without the capture",
			"capture-off >syn/drop 250ms",
			"low"},
		{"a retransmission without the capture",
			"capture-off >data/socket 250ms",
			"low"},
		{"a lone retransmission is forgotten",
			"capture-off >data/socket 3s",
			"none"},
		{"network policy is no trouble",
			"capture-off task >syn/policy 250ms",
			"none"},
		{"a failure",
			">syn/drop 1s",
			"low"},
		{"the capture has run after the failure",
			">syn/drop 4s",
			"none"},
		{"the capture hasn't run after the failure",
			"capture-off >syn/drop 35s",
			"low"},
		{"the failure is too old",
			"capture-off >syn/drop 36s",
			"none"},
		{"a success has followed",
			">syn/drop 1s next success",
			"none"},
		{"a short series",
			"capture-off" + times(3, dropped),
			"low"},
		{"a series that lasts",
			"capture-off" + times(5, dropped),
			"high"},
		{"another client has just succeeded",
			"capture-off" + times(5, dropped) + "capture-on client2 success",
			"low"},
		{"that success is old",
			"client2 success client1 capture-off" + times(11, dropped),
			"high"},
		{"the capture hasn't run for long enough",
			times(11, dropped),
			"high"},
		{"the capture has confirmed the series",
			times(13, dropped),
			"none"},
		{"a warning lacks only a late failure",
			times(20, dropped) + "capture-off 11s",
			"high"},
		{"the capture has waited for a late failure",
			times(20, dropped) + "11s",
			"none"},
		{"a confirmed series has just stopped",
			times(30, dropped) + "capture-off 4s",
			"none"},
		{"a success may have ended the series",
			times(30, dropped) + "capture-off 6s",
			"high"},
		{"the capture has shown no such success",
			times(30, dropped) + "6s",
			"none"},
	})
}

func TestWayCases(t *testing.T) {
	check(t, ways, []row{
		{"a success",
			"success",
			"203.0.113.9 to web.1: 0 failed"},
		{"a failure",
			">syn/drop 1s",
			"203.0.113.9 to web: 1 failed, failing"},
		{"a connection fails once",
			">syn/drop 1s >syn/drop 2s >syn/drop 1s",
			"203.0.113.9 to web: 1 failed, failing"},
		{"a success ends the series",
			times(2, dropped) + "next success",
			"203.0.113.9 to web.1: 0 failed; 203.0.113.9 to web: 2 failed"},
		{"failures and successes take turns",
			dropped + "next success" + dropped,
			"203.0.113.9 to web.1: 0 failed; 203.0.113.9 to web: 2 failed, failing, mixed"},
		{"a third failure in a row",
			dropped + "next success" + times(3, dropped),
			"203.0.113.9 to web.1: 0 failed; 203.0.113.9 to web: 4 failed, failing"},
		{"a handshake doesn't clear lost data",
			stalled + "next handshake >fin <fin 1s",
			"203.0.113.9 to web.1: 1 failed, failing"},
		{"only a close clears a gap",
			"handshake >data/missing >fin 1s next handshake >data <data 1s",
			"203.0.113.9 to web.1: 1 failed, failing"},
		{"a connection works, and then stalls",
			"handshake >data <data >ack 1s >data <data/lost 250ms <again/lost 1s",
			"203.0.113.9 to web.1: 1 failed, failing"},
		{"a silent client speaks after all",
			"success handshake 1s >data <data 500ms",
			"203.0.113.9 to web.1: 0 failed"},
		{"another replica works",
			">syn 1s replica2 success",
			"203.0.113.9 to web.1: 1 failed; 203.0.113.9 to web.2: 0 failed"},
		{"the failures go on beside that replica",
			times(2, "client1 >syn 1s replica2 success"),
			"203.0.113.9 to web.1: 2 failed, failing; 203.0.113.9 to web.2: 0 failed"},
		{"another client works",
			dropped + "client2 success",
			"203.0.113.10 to web.1: 0 failed; 203.0.113.9 to web: 1 failed, failing"},
		{"a fresh failure without the capture",
			"capture-off >syn/drop 1s",
			"203.0.113.9 to web: 1 failed, failing"},
		{"a success may have been missed",
			"capture-off >syn/drop 7s",
			"203.0.113.9 to web: 1 failed, mixed"},
		{"the capture has shown no success",
			">syn/drop 7s",
			"203.0.113.9 to web: 1 failed, failing"},
		{"a confirmed series stays failing",
			times(12, dropped) + "capture-off 10s",
			"203.0.113.9 to web: 12 failed, failing"},
		{"a trace stays out of the record",
			">syn/traced/drop 1s",
			""},
		{"so does network policy",
			"task >syn/policy 1s",
			""},
	})
}

func TestFaultCases(t *testing.T) {
	check(t, ways, []row{
		{"too short",
			times(29, dropped),
			"203.0.113.9 to web: 29 failed, failing"},
		{"long enough",
			times(30, dropped),
			"203.0.113.9 to web: 30 failed, failing; a fault of 1"},
		{"two clients",
			times(16, "client1"+dropped+"client2"+dropped),
			"203.0.113.10 to web: 16 failed, failing; 203.0.113.9 to web: 16 failed, failing; a fault of 2"},
		{"the clients have stopped early",
			times(20, dropped) + "11s",
			"203.0.113.9 to web: 20 failed, failing"},
		{"the last failure is old",
			times(30, dropped) + "35s",
			"203.0.113.9 to web: 30 failed, failing"},
		{"a long pause begins a new series",
			times(20, dropped) + "36s" + times(20, dropped),
			"203.0.113.9 to web: 40 failed, failing"},
		{"only two attempts",
			dropped + "29s" + dropped,
			"203.0.113.9 to web: 2 failed, failing"},
		{"one client never gives up",
			">syn/drop" + times(4, "8s >syn/drop"),
			"203.0.113.9 to web: 1 failed, failing; a fault of 1"},
		{"the capture has hardly run",
			"capture-off" + times(31, dropped),
			"203.0.113.9 to web: 31 failed, failing"},
		{"the capture has hardly run since a success",
			times(12, dropped) + "client2 success client1 capture-off" + times(31, dropped),
			"203.0.113.10 to web.1: 0 failed; 203.0.113.9 to web: 43 failed, failing"},
		{"a scanner's SYNs",
			times(31, "next >syn/bare/drop 1s"),
			"203.0.113.9 to web: 31 failed, failing"},
		{"VXLAN from an address of no node",
			times(31, "next >syn/stranger/drop 1s"),
			"203.0.113.9 to web: 31 failed, failing"},
		{"clients of another node that never ask again",
			times(31, "next >syn/vxlan <syn/vxlan/lost 1s"),
			"203.0.113.9 to web.1: 31 failed, failing"},
		{"the program resets strangers",
			times(31, "next handshake >data <rst 1s"),
			"203.0.113.9 to web.1: 31 failed, failing"},
		{"the program resets a task",
			"task" + times(31, "next handshake >data <rst 1s"),
			"client to web.1: 31 failed, failing; a fault of 1"},
		{"another node refuses the reply",
			"task" + times(31, "next >syn/vxlan <syn >ack >data <data/vxlan/lost >rst 1s"),
			"client to web.1: 31 failed, failing"},
	})
}

func TestFailureCounterCases(t *testing.T) {
	check(t, failures, []row{
		{"a success",
			"success",
			"[]"},
		{"each connection counts once",
			">syn/drop 1s >syn/drop 1s next >syn/drop 1s",
			"[dropped:2]"},
		{"by the end of the packet",
			">syn/closed <abort 250ms next >syn <syn/lost 1s",
			"[closed:1 left:1]"},
		{"silence may be taken back",
			"success handshake 1s",
			"[]"},
	})
}
