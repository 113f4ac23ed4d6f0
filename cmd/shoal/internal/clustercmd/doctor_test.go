package clustercmd

import (
	"bytes"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

// TestDoctorOfAHungAgent: doctor is asked where something hangs, and must not hang itself.
func TestDoctorOfAHungAgent(t *testing.T) {
	defer func(d time.Duration) { doctorWait = d }(doctorWait)
	doctorWait = 200 * time.Millisecond
	socket := filepath.Join(t.TempDir(), "hung.sock")
	l, err := net.Listen("unix", socket) // takes connections, as the kernel does for who is stopped
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var out, errOut bytes.Buffer
	c := &cli.Env{Socket: socket, Out: &out, Err: &errOut}
	root := cli.Group("shoal", "", nil, doctorCmd(c))
	root.SetErr(&errOut)
	root.SilenceUsage = true
	code := cli.Execute(t.Context(), root, []string{"doctor"})
	if code != 1 || !strings.Contains(errOut.String(), "timed out after 200ms") || out.Len() > 0 {
		t.Errorf("exit status %d: %s%s", code, out.String(), errOut.String())
	}
}
