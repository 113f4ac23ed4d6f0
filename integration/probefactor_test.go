package integration

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestProbeFactor stalls an agent, as a busy emulated machine does. With the usual timers its
// replica would get no new connections after half a second.
func TestProbeFactor(t *testing.T) {
	t.Parallel()
	s := own(t, "pf", lab.Options{Nodes: 2, Managers: 1, AgentEnv: []string{probeFactor}})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 2, "--network app")
	s.ok("node1", "shoal run -d --name c1 --network app -- sleep 10000")
	agent, err := os.FindProcess(s.Nodes()[1].PID)
	if err != nil {
		t.Fatal(err)
	}
	s.fair("beside a stalled agent", s.under("c1", 3, func() {
		if err := agent.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second) // the stall
		if err := agent.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}), 2)
}
