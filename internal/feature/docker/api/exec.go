package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/term"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
	"github.com/shoalnet/shoal/spec"
)

const (
	maxExecs = 1000             // that are remembered at once
	execTTL  = 10 * time.Minute // for clients to ask how one ended
)

// execs are the commands that clients have prepared in containers, and what became of them.
type execs struct {
	mu sync.Mutex
	m  map[string]*session
}

// session is a connection to a program: a command in a container, or its own program.
type session struct {
	id    string
	task  containers.Container
	start *shoalv1.ExecRequest_Start
	made  time.Time

	stdout, stderr bool // the client wants these streams
	detachKeys     []byte

	mu      sync.Mutex // held over what is sent, which goes one by one
	send    func(*shoalv1.ExecRequest) error
	began   bool
	running bool
	exit    *int
	done    chan struct{} // closed when exit is there
}

func (e *execs) put(x *session) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.m == nil {
		e.m = map[string]*session{}
	}
	oldest, since := "", time.Now()
	for id, o := range e.m {
		o.mu.Lock()
		switch {
		case o.running:
		case time.Since(o.made) > execTTL:
			delete(e.m, id)
		case o.exit != nil && o.made.Before(since):
			oldest, since = id, o.made
		}
		o.mu.Unlock()
	}
	if len(e.m) >= maxExecs {
		delete(e.m, oldest)
	}
	if len(e.m) >= maxExecs {
		return status(http.StatusServiceUnavailable, "too many exec sessions (%d): wait until some have ended", maxExecs)
	}
	e.m[x.id] = x
	return nil
}

func (e *execs) get(id string) (*session, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if x := e.m[id]; x != nil {
		return x, nil
	}
	return nil, status(http.StatusNotFound, "No such exec instance: %s", id)
}

// exitOf is the exit status of a container that is gone, as who was attached to it heard it.
func (e *execs) exitOf(ctx context.Context, id string) int64 {
	x, err := e.get(id)
	if err != nil {
		return 0
	}
	select {
	case <-x.done:
		return int64(*x.exit)
	case <-ctx.Done():
		return 0
	}
}

func (s *Server) execCreate(w http.ResponseWriter, r *http.Request) error {
	var in container.ExecCreateRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	t, err := s.container(r.Context(), r.PathValue("ref"))
	switch {
	case err != nil:
		return err
	case t.Status() == container.StatePaused:
		return status(http.StatusConflict, "Container %s is paused, unpause the container before exec", t.Id)
	case !t.Runs():
		return status(http.StatusConflict, "container %s is not running", t.Id)
	case len(in.Cmd) == 0:
		return status(http.StatusBadRequest, "No exec command specified")
	case in.Privileged:
		return status(http.StatusNotImplemented, "privileged exec is not supported: a command has the privileges of its container")
	}
	x := &session{id: spec.NewID() + spec.NewID(), task: t, made: time.Now(), done: make(chan struct{}),
		start: &shoalv1.ExecRequest_Start{Task: t.Id, Command: spec.Texts(in.Cmd), Env: spec.Texts(in.Env), Dir: in.WorkingDir, User: in.User, Tty: in.Tty, Stdin: in.AttachStdin}}
	if c := in.ConsoleSize; c != nil {
		x.start.Rows, x.start.Cols = consoleSize(*c)
	}
	x.stdout, x.stderr = in.AttachStdout, in.AttachStderr
	if x.detachKeys, err = detachKeys(in.DetachKeys); err != nil {
		return err
	}
	if err := s.execs.put(x); err != nil {
		return err
	}
	s.record(r.Context(), t, "exec_create: "+x.commandLine(), "execID", x.id)
	return answer(w, http.StatusCreated, container.ExecCreateResponse{ID: x.id})
}

func (s *Server) execStart(w http.ResponseWriter, r *http.Request) error {
	var in struct {
		container.ExecStartRequest
		Tty *bool // whether the output is to come without frames
	}
	if r.ContentLength != 0 {
		if err := decode(r, &in); err != nil {
			return err
		}
	}
	x, err := s.execs.get(r.PathValue("id"))
	if err != nil {
		return err
	}
	x.mu.Lock()
	again := x.began
	x.began = true
	x.mu.Unlock()
	if again {
		return status(http.StatusConflict, "exec command %s is already running or has ended", x.id)
	}
	if c := in.ConsoleSize; c != nil {
		x.start.Rows, x.start.Cols = consoleSize(*c)
	}
	ctx := serving(r)
	s.record(ctx, x.task, "exec_start: "+x.commandLine(), "execID", x.id)
	if !in.Detach {
		return s.talk(w, r, x, *cmp.Or(in.Tty, &x.start.Tty), nil)
	}
	x.start.Detach, x.start.Stdin, x.start.Tty = true, false, false
	if err := s.converse(r.Context(), x, nil, io.Discard, io.Discard); err != nil {
		return err
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

// commandLine returns the command as Docker's events have it.
func (x *session) commandLine() string {
	argv := spec.Raws(x.start.GetCommand())
	return argv[0] + " " + strings.Join(argv[1:], " ")
}

// serving returns a context that ends with the server. A request's own ends when its client
// has sent all that it will, and output goes on then: a client that is gone is seen by writes.
func serving(r *http.Request) context.Context {
	if srv, ok := r.Context().Value(http.ServerContextKey).(*http.Server); ok && srv.BaseContext != nil {
		return access.Attribute(srv.BaseContext(nil), access.Attributed(r.Context()))
	}
	return context.WithoutCancel(r.Context())
}

// newerThan tells whether a client speaks at least version 1.N.
func newerThan(r *http.Request, n int) bool {
	v, ok := r.Context().Value(versionKey{}).(int)
	return !ok || v >= n
}

// converse runs a session until its program ends, and notes how. in may be nil.
func (s *Server) converse(ctx context.Context, x *session, in io.Reader, out, errs io.Writer) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream := s.c.Node.Exec(rpc.OnNode(ctx, x.task.Node))
	x.mu.Lock() // so that nothing is sent before the start
	x.running, x.send = true, stream.Send
	sent := x.send(&shoalv1.ExecRequest{Msg: &shoalv1.ExecRequest_Start_{Start: x.start}})
	x.mu.Unlock()
	code := -1
	defer func() {
		x.mu.Lock()
		x.running, x.send, x.exit, x.made = false, nil, &code, time.Now()
		x.mu.Unlock()
		if !x.start.GetAttach() {
			s.record(ctx, x.task, "exec_die", "execID", x.id, "exitCode", strconv.Itoa(code))
		}
		close(x.done)
	}()
	if sent != nil && !errors.Is(sent, io.EOF) {
		return s.c.Explain(sent)
	}
	if in != nil {
		go x.input(in) // ends when the connection is closed, by who called
	}
	for {
		msg, err := stream.Receive()
		if err != nil {
			code = exitOf(err)
			return s.c.Explain(err)
		}
		switch v := msg.Msg.(type) {
		case *shoalv1.ExecResponse_Stdout:
			_, err = out.Write(v.Stdout)
		case *shoalv1.ExecResponse_Stderr:
			_, err = errs.Write(v.Stderr)
		case *shoalv1.ExecResponse_ExitCode:
			code = int(v.ExitCode)
			return nil
		}
		if err != nil {
			return nil // the client is gone
		}
	}
}

// exitOf is the exit status, as shells have it, of a command that could not be started.
func exitOf(err error) int {
	switch causeof.Error(err).Code {
	case cause.NoFile:
		return 127
	case cause.NoPermission:
		return 126
	}
	return 1
}

func (x *session) tell(m *shoalv1.ExecRequest) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.send == nil {
		return io.EOF
	}
	return x.send(m)
}

func (x *session) input(in io.Reader) {
	buf := make([]byte, 32<<10)
	for {
		n, err := in.Read(buf)
		if n > 0 && x.start.Stdin {
			if x.tell(&shoalv1.ExecRequest{Msg: &shoalv1.ExecRequest_Stdin{Stdin: buf[:n]}}) != nil {
				return
			}
		}
		if _, detached := errors.AsType[term.EscapeError](err); detached {
			return
		}
		if err != nil {
			_ = x.tell(&shoalv1.ExecRequest{Msg: &shoalv1.ExecRequest_StdinEof{StdinEof: true}}) // the program has ended, or learns it now
			return
		}
	}
}

func (s *Server) execInspect(w http.ResponseWriter, r *http.Request) error {
	x, err := s.execs.get(r.PathValue("id"))
	if err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	out := container.ExecInspectResponse{ID: x.id, ContainerID: x.task.Id, Running: x.running, ExitCode: x.exit, OpenStdin: x.start.Stdin, OpenStdout: x.stdout, OpenStderr: x.stderr,
		ProcessConfig: &container.ExecProcessConfig{Tty: x.start.Tty, User: x.start.User}}
	if argv := spec.Raws(x.start.Command); len(argv) > 0 {
		out.ProcessConfig.Entrypoint, out.ProcessConfig.Arguments = argv[0], argv[1:]
	}
	return ok(w, out)
}
