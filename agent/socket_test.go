package agent

import (
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

// TestDockerSocketTaken: an agent that was not told where to serve Docker's API runs also
// where another program has that socket, dockerd for instance, and leaves it alone.
func TestDockerSocketTaken(t *testing.T) {
	path := filepath.Join(t.TempDir(), "docker.sock")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	a := newAgent(t, "n1")
	a.cfg.Docker, a.cfg.DockerSocket, a.cfg.DockerOptional = http.NotFoundHandler(), path, true
	a.start()
	a.stop()
	c, err := net.Dial("unix", path)
	if err != nil {
		t.Fatalf("the other program's socket: %v", err)
	}
	c.Close()

	a.cfg.DockerOptional = false
	ag, err := New(a.cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := ag.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "--docker-socket") {
		t.Errorf("a socket that was asked for and is taken: %v", err)
	}
}
