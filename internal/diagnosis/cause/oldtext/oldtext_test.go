package oldtext

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// TestTask checks that a message of level 12 has the cause from which this version makes the same message.
func TestTask(t *testing.T) {
	const oom = "out of memory: the kernel killed it; its limit is 8MiB (exit status 137)"
	for message, want := range map[string]spec.Cause{
		"":                                  {},
		"draining":                          cause.Otherf("draining"),
		"exit status 3":                     cause.New(cause.Exited, cause.ExitCode, "3"),
		"exit status 3; restart 2 in 1.0 s": cause.New(cause.Exited, cause.ExitCode, "3", cause.Restart, "2", cause.Delay, "1.0 s"),
		"restart 1 in 100ms":                cause.New(cause.Other, cause.Restart, "1", cause.Delay, "100ms"),
		oom:                                 cause.New(cause.OutOfMemory, cause.Detail, oom),
		"unhealthy: exit status 1: out of memory":           cause.New(cause.Unhealthy, cause.ExitCode, "1", cause.Output, "out of memory"),
		"unhealthy: the check took longer than 1s":          cause.New(cause.Unhealthy, cause.Detail, "the check took longer than 1s"),
		"not healthy yet":                                   cause.New(cause.NotHealthyYet),
		"not healthy yet: exit status 1":                    cause.New(cause.NotHealthyYet, cause.ExitCode, "1"),
		spec.NotListening:                                   cause.New(cause.NotListening),
		spec.Idle + "; disk full":                           cause.New(cause.Idle, cause.Note, "disk full"),
		spec.NeverStarted:                                   cause.New(cause.NeverStarted),
		"node n1 is down":                                   cause.New(cause.NodeDown, cause.Node, "n1"),
		"its node is down":                                  cause.New(cause.NodeDown),
		"exec /x: no such file":                             cause.New(cause.CantStart, cause.Detail, "exec /x: no such file"),
		"node n1: image x: not found":                       cause.New(cause.NoImage, cause.Detail, "node n1: image x: not found"),
		"no node fits: a; b; you can c":                     cause.New(cause.NoNode, cause.Detail, "no node fits: a; b", cause.Choices, "c"),
		"waits for its data: a; you can b":                  cause.New(cause.WaitsForData, cause.Detail, "a", cause.Choices, "b"),
		"waits for the move of volume v to n2":              cause.New(cause.WaitsForMove, cause.Volume, "v", cause.Node, "n2"),
		"waits for the end of the replica that it replaces": cause.New(cause.WaitsForOld),
	} {
		if got := Task(spec.Cause{}, message); got != want || cause.Text(want) != message {
			t.Errorf("%q has the cause %q, want %q, whose text is %q", message, got, want, cause.Text(want))
		}
	}
	if known := cause.New(cause.Other); Task(known, oom) != known {
		t.Error("the words of a message count more than its cause")
	}
}

// TestQuotedOutput fails for words that would show a health check's output to viewers: older managers, and texts
// that quote a task's message, have no cause to find it by.
func TestQuotedOutput(t *testing.T) {
	for _, code := range []string{cause.Unhealthy, cause.NotHealthyYet} {
		text := "task web.1 failed: " + cause.Text(cause.New(code, cause.ExitCode, "1", cause.Output, "a\nSECRET"))
		if got := WithoutOutput(text); !strings.Contains(text, "SECRET") || strings.Contains(got, "SECRET") {
			t.Errorf("viewers see %q of %q", got, text)
		}
	}
}

// A service's PATH is a variable of it, which viewers may not see.
func TestPathOfEarlierNodeIsHidden(t *testing.T) {
	const message = "start image web: nope is in no directory of PATH (/SECRET)"
	if got := cause.Text(Public(cause.New(cause.NoImage, cause.Detail, message), message)); got == "" || strings.Contains(got, "SECRET") {
		t.Errorf("viewers see %q", got)
	}
}

func TestOtherTexts(t *testing.T) {
	for i, c := range [][2]spec.Cause{
		{Error("task a: port 80/tcp of node n is published by task b: choose another"), cause.AtPort(cause.PortPublished, 80, "tcp")},
		{Error("task a: port 80/tcp of node n is used by the routes of service b"), cause.AtPort(cause.PortReserved, 80, "tcp")},
		{Error("volume v is used by task a: remove that task first"), cause.New(cause.InUse)},
		{Error("not an archive of 'docker save': no such file"), cause.New(cause.BadArchive)},
		{Error("task a is just ending: try again in a moment"), cause.New(cause.TryAgain)},
		{Error("the leader at a runs an older version, which"), cause.New(cause.OlderVersion)},
		{Error("this node is already in cluster c"), cause.New(cause.InCluster)},
		{Error("no such service: a"), {}},
		{Fault("port 53/udp is held by dnsmasq on this node"), cause.AtPort(cause.PortHeld, 53, "udp")},
		{Copy("task a: /x: destination does not exist"), cause.New(cause.NoFile)},
		{Pull("a: trying again in 2s"), cause.New(cause.PullRetry, cause.Detail, "a: trying again in 2s")},
		{Reason("the host's firewall drops tcp"), cause.New(cause.HostFirewall)},
		{Check("paths", "a (192.0.2.1) is unreachable over VXLAN from b (2001:db8::2)", "open 4790-4791/udp between"),
			cause.New(cause.PathBlocked, cause.Nodes, "a,b", cause.Port, "4791", cause.Encrypted, "true")},
	} {
		if c[0] != c[1] {
			t.Errorf("case %d: got %q, want %q", i, c[0], c[1])
		}
	}
}
