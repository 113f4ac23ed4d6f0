// Package process runs the proxy as a process of its own, which has no privileges and outlives its agent.
//
// The agent starts its own binary with a hidden command. The process then confines itself to the directory of its
// access log, and gives up root. It gets everything else over a unix socket that only root can reach: the listening
// sockets, the routes and the certificates. The next agent connects to the same socket.
package process

import (
	"errors"
	"os"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/kernel/sidecar"
)

const command = "route-proxy"

// Launcher starts and finds the proxy processes of one agent. Each is known by the path of its socket.
type Launcher struct {
	RunDir string // has the sockets
	LogDir string // has the access log, and is all that a process sees of the file system
}

func (l Launcher) kind() sidecar.Kind { return sidecar.Kind{Command: command, RunDir: l.RunDir} }

// Binary identifies the running binary. It is "" if the binary can't be read.
func (Launcher) Binary() string { return sidecar.Binary() }

// Sockets returns the sockets of the processes that may be running.
func (l Launcher) Sockets() []string { return l.kind().Sockets() }

// Start starts a process, and returns its socket, which accepts connections at once.
func (l Launcher) Start() (socket string, err error) {
	if err := errors.Join(os.MkdirAll(l.LogDir, 0o700),
		os.Chown(l.LogDir, reserved.ProxyUser, reserved.ProxyUser)); err != nil {
		return "", err
	}
	return l.kind().Start(l.LogDir, l.Binary())
}

// Output returns the beginning of what a process has printed. It prints only why it can't go on.
func (l Launcher) Output(socket string) string { return l.kind().Output(socket) }

// End kills a process if it still runs, and removes its files.
func (l Launcher) End(socket string) error { return l.kind().End(socket) }

// Cleanup kills all processes, and removes their files and the access log.
func (l Launcher) Cleanup() error {
	if err := l.kind().Cleanup(); err != nil {
		return err
	}
	return os.RemoveAll(l.LogDir)
}

// PIDs returns the proxy processes whose sockets are below a directory.
func PIDs(dir string) ([]int, error) { return Launcher{RunDir: dir}.kind().PIDs() }
