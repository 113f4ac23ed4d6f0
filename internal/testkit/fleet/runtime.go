package fleet

import (
	"context"
	"errors"
	"iter"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// machine runs tasks that need nothing: a program is running as soon as it is started, and
// listens at once.
type machine struct {
	addr   netip.Addr
	kernel *wires
	events chan runtime.Event

	mu    sync.Mutex
	tasks map[string]*program
}

type program struct {
	runtime.Status
	released bool
	udp      net.PacketConn
	tcp      *mute
}

func newMachine(addr netip.Addr, k *wires) *machine {
	return &machine{addr: addr, kernel: k, events: make(chan runtime.Event, 1024), tasks: map[string]*program{}}
}

var errNoProgram = errors.New("tasks of a fleet run no program")

// Prepare implements runtime.Runtime.
func (m *machine) Prepare(_ context.Context, t runtime.Task, _ func(string)) (spec.TaskSpec, error) {
	return t.Spec, nil
}

// Create implements runtime.Runtime.
func (m *machine) Create(_ context.Context, t runtime.Task) (runtime.Sandbox, error) {
	box := runtime.Sandbox{Netns: t.Netns, DNSPort: 53}
	if t.Netns != "" {
		m.kernel.sandbox(overlay.Sandbox{Netns: t.Netns, Task: t.ID}, true)
	}
	udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: m.addr.AsSlice()})
	if err != nil {
		return box, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tasks[t.ID] = &program{Status: runtime.Status{ID: t.ID, Name: t.Name, State: runtime.Created, Sandbox: box}, udp: udp, tcp: newMute()}
	return box, nil
}

func (m *machine) change(id string, fn func(*program)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.tasks[id]
	if p == nil {
		return runtime.ErrNotFound
	}
	fn(p)
	return nil
}

func (m *machine) tell(id string) {
	select {
	case m.events <- runtime.Event{ID: id}:
	default: // the agent looks now and then
	}
}

// Start implements runtime.Runtime.
func (m *machine) Start(_ context.Context, id string) error {
	defer m.tell(id)
	return m.change(id, func(p *program) {
		p.State, p.PID = runtime.Running, 1
		p.Begin()
	})
}

// SetHosts implements runtime.Runtime.
func (m *machine) SetHosts(context.Context, string, string, []netip.Addr) error { return nil }

func (m *machine) end(id string) error {
	err := m.change(id, func(p *program) {
		if p.State != runtime.Exited {
			p.State, p.ExitedAt = runtime.Exited, time.Now()
		}
	})
	if errors.Is(err, runtime.ErrNotFound) {
		return nil
	}
	m.tell(id)
	return err
}

// Stop implements runtime.Runtime.
func (m *machine) Stop(_ context.Context, id, _ string, _ time.Duration) error { return m.end(id) }

// Halt implements runtime.Runtime.
func (m *machine) Halt(_ context.Context, id, _ string, _ time.Duration) error { return m.end(id) }

// Signal implements runtime.Runtime.
func (m *machine) Signal(context.Context, string, string) error { return errNoProgram }

// Release implements runtime.Runtime.
func (m *machine) Release(_ context.Context, id string) error {
	if err := m.end(id); err != nil {
		return err
	}
	netns := ""
	err := m.change(id, func(p *program) {
		if !p.released {
			p.released, netns = true, p.Sandbox.Netns
			p.udp.Close()
			p.tcp.end()
		}
	})
	if netns != "" {
		m.kernel.sandbox(overlay.Sandbox{Netns: netns, Task: id}, false)
	}
	if errors.Is(err, runtime.ErrNotFound) {
		return nil
	}
	return err
}

// Renew implements runtime.Runtime.
func (m *machine) Renew(context.Context, string) error { return nil }

// Remove implements runtime.Runtime.
func (m *machine) Remove(ctx context.Context, id string) error {
	if err := m.Release(ctx, id); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.tasks, id)
	return nil
}

// List implements runtime.Runtime.
func (m *machine) List(context.Context) ([]runtime.Status, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make([]runtime.Status, 0, len(m.tasks))
	for _, p := range m.tasks {
		out = append(out, p.Status)
	}
	return out, nil
}

// Status implements runtime.Runtime.
func (m *machine) Status(_ context.Context, id string) (s runtime.Status, err error) {
	err = m.change(id, func(p *program) { s = p.Status })
	return s, err
}

// Events implements runtime.Runtime.
func (m *machine) Events(context.Context) <-chan runtime.Event { return m.events }

// Exec implements runtime.Runtime.
func (m *machine) Exec(context.Context, string, runtime.ExecSpec) (runtime.Process, error) {
	return nil, errNoProgram
}

// Attach implements runtime.Runtime.
func (m *machine) Attach(context.Context, string, runtime.AttachSpec) (runtime.Process, error) {
	return nil, errNoProgram
}

// Copy implements runtime.Runtime.
func (m *machine) Copy(context.Context, string, runtime.CopySpec) error { return errNoProgram }

// Logs implements runtime.Runtime.
func (m *machine) Logs(context.Context, string, runtime.LogOptions) iter.Seq2[runtime.LogLine, error] {
	return func(func(runtime.LogLine, error) bool) {}
}

// DNSSockets implements runtime.Runtime: nobody asks.
func (m *machine) DNSSockets(_ context.Context, id string) (pc net.PacketConn, ln net.Listener, err error) {
	err = m.change(id, func(p *program) { pc, ln = p.udp, p.tcp })
	return pc, ln, err
}

// Listening implements runtime.Runtime.
func (m *machine) Listening(_ context.Context, id string, _ bool) (s runtime.Sockets, err error) {
	err = m.change(id, func(p *program) {
		if p.State == runtime.Running {
			s.Serves = 1
		}
	})
	return s, err
}

// Reset implements runtime.Runtime.
func (m *machine) Reset(context.Context, string, []netip.Addr) error { return nil }

// Faults implements runtime.Runtime.
func (m *machine) Faults() map[string]string { return nil }

// Usage implements runtime.Runtime.
func (m *machine) Usage(context.Context, string) (runtime.Usage, error) {
	return runtime.Usage{}, errNoProgram
}

// Close implements runtime.Runtime.
func (m *machine) Close() error { return nil }

// mute is a socket at which nobody calls.
type mute struct {
	once   sync.Once
	closed chan struct{}
}

func newMute() *mute { return &mute{closed: make(chan struct{})} }

func (m *mute) end() { m.once.Do(func() { close(m.closed) }) }

// Close implements net.Listener.
func (m *mute) Close() error { m.end(); return nil }

// Accept implements net.Listener.
func (m *mute) Accept() (net.Conn, error) {
	<-m.closed
	return nil, net.ErrClosed
}

// Addr implements net.Listener.
func (m *mute) Addr() net.Addr { return &net.TCPAddr{} }
