// Package process runs a node's part of the mesh as a process of its own, which carries packets while no agent runs.
//
// The process has the mesh's UDP port and its links, and keeps the device with its address, routes and rules. WireGuard
// is the kernel's if it has that, and else wireguard-go. The agent gives the process its key and the list of nodes.
package process

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
	"github.com/shoalnet/shoal/internal/kernel/sidecar"
)

const (
	command = "mesh-carrier"
	// callTime is how long the process may take for a request.
	callTime = 10 * time.Second
	// chunk is how many nodes or ways fit into a message.
	chunk = 100
)

// Settings are what a process needs of the agent's flags. An agent with other settings replaces the process.
type Settings struct {
	Instance  string `json:"instance"`
	WireGuard string `json:"wireguard"` // kernel or userspace; anything else: the kernel's if it has one
}

// identity is the argument of a process.
type identity struct {
	Settings
	Binary string `json:"binary"`
}

// request is a message of the agent. One with none of these fields and without a file asks for the report.
type request struct {
	Self     *mesh.Self `json:"self,omitempty"`
	Identity string     `json:"identity,omitempty"` // with Self

	Settings *mesh.Settings `json:"settings,omitempty"` // also with Self

	Nodes *[]mesh.Node `json:"nodes,omitempty"`
	More  bool         `json:"more,omitempty"` // the next request continues the list
}

type reply struct {
	Error  string       `json:"error,omitempty"`
	Report *mesh.Report `json:"report,omitempty"`
}

// Launcher starts and finds the process of one agent.
type Launcher struct {
	kind     sidecar.Kind
	settings Settings
	identity string
}

// NewLauncher returns the Launcher of the process whose socket is in a directory.
func NewLauncher(runDir string, s Settings) Launcher {
	if abs, err := filepath.Abs(runDir); err == nil { // a process has another working directory
		runDir = abs
	}
	id, _ := json.Marshal(identity{s, sidecar.Binary()}) // plain values
	return Launcher{sidecar.Kind{Command: command, RunDir: runDir}, s, string(id)}
}

// Open implements mesh.Launcher.
func (l Launcher) Open(self mesh.Self) (mesh.Process, error) {
	for _, socket := range l.kind.Sockets() {
		if c, err := l.connect(socket, self); err == nil {
			return c, nil
		}
	}
	if err := l.kind.Cleanup(); err != nil {
		return nil, err
	}
	socket, err := l.kind.Start("/", l.identity)
	if err != nil {
		return nil, fmt.Errorf("start the mesh's process: %w", err)
	}
	c, err := l.connect(socket, self)
	if err != nil {
		if said := l.kind.Output(socket); said != "" {
			err = errors.New(said)
		}
		return nil, errors.Join(fmt.Errorf("start the mesh: %w", err), l.kind.End(socket))
	}
	return c, nil
}

func (l Launcher) connect(socket string, self mesh.Self) (*client, error) {
	conn, err := fdmsg.Dial(socket)
	if err != nil {
		return nil, err
	}
	c := &client{conn: conn}
	if _, err := c.call(request{Self: &self, Identity: l.identity, Settings: &self.Settings}); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return c, nil
}

// Cleanup ends the process, and removes what it has made in the kernel.
func (l Launcher) Cleanup() error {
	return errors.Join(l.kind.Cleanup(), cleanHost(l.settings.Instance))
}

// PIDs returns the processes whose sockets are below a directory.
func PIDs(dir string) ([]int, error) { return sidecar.Kind{Command: command, RunDir: dir}.PIDs() }

// client implements mesh.Process.
type client struct {
	mu   sync.Mutex // held over a call
	conn *net.UnixConn
}

func (c *client) call(req request, fds ...int) (reply, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var r reply
	err := c.conn.SetDeadline(time.Now().Add(callTime))
	if err == nil {
		err = fdmsg.Send(c.conn, req, fds...)
	}
	if err == nil {
		_, err = fdmsg.Receive(c.conn, &r)
	}
	if err == nil && r.Error != "" {
		err = errors.New(r.Error)
	}
	return r, err
}

func (c *client) SetNodes(nodes []mesh.Node) error {
	for part := range slices.Chunk(nodes, chunk) {
		if _, err := c.call(request{Nodes: &part, More: true}); err != nil {
			return err
		}
	}
	_, err := c.call(request{Nodes: &[]mesh.Node{}})
	return err
}

var _ mesh.Adjustable = (*client)(nil)

func (c *client) Set(s mesh.Settings) error {
	_, err := c.call(request{Settings: &s})
	return err
}

func (c *client) Take(link *net.TCPConn) error {
	raw, err := link.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) { _, failed = c.call(request{}, int(fd)) })
	return errors.Join(err, failed)
}

func (c *client) Report() (mesh.Report, error) {
	r, err := c.call(request{})
	if r.Report == nil {
		return mesh.Report{}, errors.Join(err, errors.New("the mesh's process doesn't report"))
	}
	return *r.Report, nil
}

func (c *client) Close() error { return c.conn.Close() }
