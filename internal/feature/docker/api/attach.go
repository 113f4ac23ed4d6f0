package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/term"
	"golang.org/x/net/websocket"
	"golang.org/x/sys/unix"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
)

// detachKeys reads the keys that end a client's connection to a terminal.
func detachKeys(text string) ([]byte, error) {
	keys, err := term.ToBytes(cmp.Or(text, "ctrl-p,ctrl-q"))
	if err != nil {
		return nil, status(http.StatusBadRequest, "Invalid detach keys (%s) provided: use keys like ctrl-x,y", text)
	}
	return keys, nil
}

// prelude is what a session does before it reaches its program. It reports whether the session goes on.
type prelude func(ctx context.Context, conn net.Conn, out, errs io.Writer) bool

// attach connects a client with a container's own program.
func (s *Server) attach(w http.ResponseWriter, r *http.Request) error {
	x, before, err := s.attaching(r)
	if err != nil {
		return err
	}
	return s.talk(w, r, x, x.start.GetTty(), before)
}

// attachWebSocket is attach for browsers. Both streams come as they are.
func (s *Server) attachWebSocket(w http.ResponseWriter, r *http.Request) error {
	x, before, err := s.attaching(r)
	if err != nil {
		return err
	}
	x.stdout, x.stderr = true, true
	for { // package websocket needs the server's own writer
		inner, wrapped := w.(interface{ Unwrap() http.ResponseWriter })
		if !wrapped {
			break
		}
		w = inner.Unwrap()
	}
	websocket.Server{Handler: func(conn *websocket.Conn) {
		conn.PayloadType = websocket.BinaryFrame
		s.connect(serving(r), x, conn, conn, true, before)
	}}.ServeHTTP(w, r)
	return nil
}

// attaching returns the session for a request to attach.
func (s *Server) attaching(r *http.Request) (*session, prelude, error) {
	c, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return nil, nil, err
	}
	if c.Status() == container.StatePaused {
		return nil, nil, status(http.StatusConflict, "container %s is paused, unpause the container before attach", c.GetId())
	}
	logs, stream := flag(r, "logs"), flag(r, "stream")
	run := c.GetRun()
	if c.Rests() {
		if c.GetService() != "" && stream {
			return nil, nil, notRunning(c)
		}
		run++ // 'docker start -a' attaches before it starts
	}
	posted := c.Posted()
	once := posted.Config != nil && posted.Config.StdinOnce || c.GetDocker() == "" && run > c.GetRun()
	x := &session{
		id: c.GetId(), task: c, made: time.Now(), began: true, done: make(chan struct{}),
		stdout: flag(r, "stdout"), stderr: flag(r, "stderr"),
		start: &shoalv1.ExecRequest_Start{
			Task: c.GetId(), Attach: true, Run: run, Tty: c.GetSpec().GetTty(),
			Stdin: flag(r, "stdin") && c.GetSpec().GetStdin(), KeepInput: !once || !flag(r, "stdin"),
		},
	}
	if h := posted.HostConfig; h != nil && run > c.GetRun() {
		x.start.Rows, x.start.Cols = consoleSize(h.ConsoleSize)
	}
	if x.detachKeys, err = detachKeys(r.FormValue("detachKeys")); err != nil {
		return nil, nil, err
	}
	if stream { // for its terminal's size, and for how it ended; the last one counts
		if err := s.execs.put(x); err != nil {
			return nil, nil, err
		}
	}
	s.record(r.Context(), c, "attach")
	return x, func(ctx context.Context, conn net.Conn, out, errs io.Writer) bool {
		if logs {
			s.earlierOutput(ctx, c, out, errs)
		}
		if !stream {
			return false
		}
		now, err := s.await(ctx, c, func(now containers.Container) bool { return now.GetRun() >= run || hungUp(conn) })
		return err == nil && now.GetRun() >= run
	}, nil
}

// earlierOutput writes what a container has written so far.
func (s *Server) earlierOutput(ctx context.Context, c containers.Container, out, errs io.Writer) {
	_ = s.c.TaskLogs(ctx, c.Task, client.LogOptions{}, client.LogSink{ // the connection has no way to tell of an error
		Note: func(*shoalv1.Task, string) {},
		Line: func(_ *shoalv1.Task, m *shoalv1.LogsResponse) {
			to := out
			if m.GetStderr() {
				to = errs
			}
			_, _ = to.Write(append(m.GetLine(), '\n'))
		},
	})
}

// hungUp reports whether a client has closed its whole connection, and not only its own half.
func hungUp(conn net.Conn) (closed bool) {
	sc, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := sc.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			fds := []unix.PollFd{{Fd: int32(fd)}}
			_, _ = unix.Poll(fds, 0)
			closed = fds[0].Revents&unix.POLLHUP != 0
		})
	}
	return closed || err != nil
}

// talk takes the connection over: the client's half of it is the program's input. With raw the output has no frames.
func (s *Server) talk(w http.ResponseWriter, r *http.Request, x *session, raw bool, before prelude) error {
	if r.ContentLength > 0 { // some clients repeat their options there, which are no input
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			return status(http.StatusBadRequest, "the request's body can't be read: %v", err)
		}
	}
	// Output that goes on after the client has ended its half needs the whole connection.
	conn, buf, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return fmt.Errorf("can't switch the connection to a raw stream: %w", err)
	}
	defer func() { _ = conn.Close() }()
	kind := rawStream
	if !raw && newerThan(r, 42) {
		kind = multiplexed
	}
	head := "HTTP/1.1 200 OK\r\nContent-Type: " + kind + "\r\n\r\n"
	if r.Header.Get("Upgrade") != "" {
		head = "HTTP/1.1 101 UPGRADED\r\nContent-Type: " + kind + "\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
	}
	if _, err := io.WriteString(conn, head); err == nil {
		s.connect(serving(r), x, conn, buf, raw, before)
	}
	if x.start.GetStdin() {
		endOutput(serving(r), conn)
	}
	return nil
}

// lingerTime is how long a client may take to read the end of a session's output, and to hang up.
const lingerTime = time.Minute

// endOutput ends the output of a session, and discards its input until the client hangs up. Closing a connection with
// unread input resets it, and the client then fails although the program has succeeded.
func endOutput(ctx context.Context, conn net.Conn) {
	half, ok := conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lingerTime)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, _ = io.Copy(io.Discard, conn) // nothing reads the input any more
}

// connect runs a session over a client's connection. in reads from that.
func (s *Server) connect(ctx context.Context, x *session, conn net.Conn, in io.Reader, raw bool, before prelude) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var detached atomic.Bool
	out := outStream{conn: conn, stream: stdout, wanted: x.stdout, raw: raw, detached: &detached}
	errs := outStream{conn: conn, stream: stderr, wanted: x.stderr, raw: raw, detached: &detached}
	if before != nil && !before(ctx, conn, out, errs) {
		return
	}
	if x.start.GetTty() && x.start.GetStdin() {
		in = escaping{term.NewEscapeProxy(in, x.detachKeys), func() {
			detached.Store(true)
			if _ = conn.Close(); x.start.GetAttach() { // a command goes on, and would end with its session
				s.record(ctx, x.task, "detach")
				cancel()
			}
		}}
	}
	// Why a container did not start is told to who starts it.
	if err := s.converse(ctx, x, in, out, errs); err != nil && ctx.Err() == nil && !x.start.GetAttach() {
		errs.wanted = true
		_, _ = fmt.Fprintln(errs, client.Message(err))
	}
}

// escaping is a terminal's input. It calls detach when the client has typed the keys for that.
type escaping struct {
	io.Reader
	detach func()
}

func (e escaping) Read(b []byte) (int, error) {
	n, err := e.Reader.Read(b)
	if _, typed := errors.AsType[term.EscapeError](err); typed {
		e.detach()
	}
	return n, err
}

// outStream writes one stream of a program's output to its client.
type outStream struct {
	conn        net.Conn
	stream      byte
	wanted, raw bool
	detached    *atomic.Bool
}

func (o outStream) Write(b []byte) (int, error) {
	data := b
	if !o.raw {
		data = frame(o.stream, b)
	}
	if o.wanted {
		if _, err := o.conn.Write(data); err != nil && !o.detached.Load() {
			return 0, err
		}
	}
	return len(b), nil
}
