package taskcmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/term"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// lostError says that a session's connection was cut.
type lostError struct{ err error }

func (e *lostError) Error() string {
	return "the connection to the agent was lost"
}

// session is a command's, or an attached program's, input, signals and size of the
// terminal, over one connection after the other.
type session struct {
	c     *cli.Env
	node  string
	start *shoalv1.ExecRequest_Start

	mu      sync.Mutex
	stream  rpc.BidiStreamForClient[shoalv1.ExecRequest, shoalv1.ExecResponse]
	changed chan struct{} // closed when stream is another
	ctx     context.Context
	seen    [2]int64  // bytes of output and of error output that were passed on
	at      time.Time // when the last were
}

// send sends on the connection that there is; an error is that of a cut one.
func (s *session) send(r *shoalv1.ExecRequest) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream == nil {
		return io.EOF
	}
	return s.stream.Send(r)
}

// signalTimeout bounds what a signal waits for the node.
const signalTimeout = 3 * time.Second

// signal sends the program a signal, and tells whether its node took it. If that call fails, the signal goes by
// the session's stream, where it waits behind unread input.
func (s *session) signal(sig int32) bool {
	ctx, cancel := context.WithTimeout(s.ctx, signalTimeout)
	defer cancel()
	if _, err := s.c.Node().Signal(rpc.OnNode(ctx, s.node), &shoalv1.SignalRequest{Id: s.start.Id, Signal: sig}); err == nil {
		return true
	}
	sent := make(chan error, 1)
	go func() { // ends with the stream
		sent <- s.send(&shoalv1.ExecRequest{Msg: &shoalv1.ExecRequest_Signal{Signal: sig}})
	}()
	select {
	case err := <-sent:
		return err == nil
	case <-ctx.Done():
		return false
	}
}

// sendSure waits for another connection when that one is cut; false when none comes.
func (s *session) sendSure(r *shoalv1.ExecRequest) bool {
	for {
		s.mu.Lock()
		changed := s.changed
		s.mu.Unlock()
		if s.send(r) == nil {
			return true
		}
		select {
		case <-changed:
		case <-s.ctx.Done():
			return false
		}
	}
}

// use makes stream the session's.
func (s *session) use(stream rpc.BidiStreamForClient[shoalv1.ExecRequest, shoalv1.ExecResponse]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stream = stream
	close(s.changed)
	s.changed = make(chan struct{})
}

// exec runs one command over the Node API, or attaches to a task's program. A
// connection that is cut is a *lostError.
func exec(ctx context.Context, c *cli.Env, node string, start *shoalv1.ExecRequest_Start) error {
	s, end, err := openSession(ctx, c, node, start, true)
	if err != nil {
		return err
	}
	defer end()
	return s.once(cli.Raw(c.Out), cli.Raw(c.Err))
}

// openSession prepares the terminal and begins to read input and signals; end undoes it.
// Without proxy, signals are this program's own.
func openSession(ctx context.Context, c *cli.Env, node string, start *shoalv1.ExecRequest_Start, proxy bool) (s *session, end func(), err error) {
	if proxy {
		ctx = context.WithoutCancel(ctx) // signals are the command's
	}
	ctx, cancel := context.WithCancel(ctx)
	start.Id = rand.Text()
	s = &session{c: c, node: node, start: start, ctx: ctx, changed: make(chan struct{})}
	end = cancel
	in, err := c.OwnTerminal(start.Stdin && start.Tty)
	if err != nil {
		cancel()
		return nil, nil, err
	}
	if start.Tty {
		if in != nil {
			if start.Stdin {
				old, err := term.MakeRaw(int(in.Fd()))
				if err != nil {
					cancel()
					return nil, nil, err
				}
				end = func() {
					cancel()
					_ = term.Restore(int(in.Fd()), old)
				}
			}
			s.size(in)
		}
		start.Env = append([]string{"TERM=" + cmp.Or(os.Getenv("TERM"), "xterm")}, start.Env...)
	}
	if start.Stdin {
		go func() { // ends with the process: a read of standard input can't be cut short
			buf := make([]byte, 32<<10)
			for {
				n, err := c.In.Read(buf)
				if n > 0 && !s.sendSure(&shoalv1.ExecRequest{Msg: &shoalv1.ExecRequest_Stdin{Stdin: buf[:n]}}) {
					return
				}
				if err != nil {
					s.sendSure(&shoalv1.ExecRequest{Msg: &shoalv1.ExecRequest_StdinEof{StdinEof: true}})
					return
				}
			}
		}()
	}
	sigs := make(chan os.Signal, 8)
	notifyResize(sigs)
	if proxy {
		signal.Notify(sigs, syscall.SIGINT, syscall.SIGTERM)
	}
	if start.Attach && proxy {
		signal.Notify(sigs, attachSignals...)
	}
	stop := end
	end = func() {
		signal.Stop(sigs)
		stop()
	}
	go func() { // ends with ctx
		for {
			select {
			case <-ctx.Done():
				return
			case sig := <-sigs:
				if isResize(sig) {
					if in != nil && start.Tty && s.size(in) {
						_ = s.send(&shoalv1.ExecRequest{Msg: &shoalv1.ExecRequest_Resize_{Resize: &shoalv1.ExecRequest_Resize{Rows: start.Rows, Cols: start.Cols}}})
					}
					continue
				}
				// A person's second one is for this program, where nobody takes the first.
				if !s.signal(linuxNumber(sig)) {
					signal.Reset(sig)
				}
			}
		}
	}()
	return s, end, nil
}

// size takes the terminal's size for the start of the next connection.
func (s *session) size(in *os.File) bool {
	w, h, err := term.GetSize(int(in.Fd()))
	if err == nil {
		s.start.Rows, s.start.Cols = int32(h), int32(w)
	}
	return err == nil
}

// once connects, and passes output on until the command ends or the connection is
// cut, which is a *lostError.
func (s *session) once(out, errs io.Writer) error {
	c := s.c
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	stream := c.Node().Exec(rpc.OnNode(ctx, s.node))
	if err := stream.Send(&shoalv1.ExecRequest{Msg: &shoalv1.ExecRequest_Start_{Start: s.start}}); err != nil && !errors.Is(err, io.EOF) {
		if e := c.API().Explain(err); e != err {
			return e // there is no agent
		}
		return &lostError{err}
	}
	s.use(stream)
	defer func() {
		cancel() // ends a send that the node no longer takes
		s.use(nil)
	}()
	for {
		msg, err := stream.Receive()
		if errors.Is(err, io.EOF) {
			return &lostError{errors.New("the node closed the connection without an exit status")}
		}
		if err != nil {
			why := causeof.Error(err).Code
			switch e := c.API().Explain(err); {
			case e != err:
				return e
			case client.IsRetryable(err):
				return &lostError{err}
			case s.start.Attach:
			case why == cause.NoFile:
				return &cli.ExitError{Code: 127, Err: err}
			case why == cause.NoPermission:
				return &cli.ExitError{Code: 126, Err: err}
			}
			return err
		}
		switch v := msg.Msg.(type) {
		case *shoalv1.ExecResponse_Stdout:
			if _, err := out.Write(v.Stdout); err != nil {
				return err
			}
			s.seen[0] += int64(len(v.Stdout))
		case *shoalv1.ExecResponse_Stderr:
			if _, err := errs.Write(v.Stderr); err != nil {
				return err
			}
			s.seen[1] += int64(len(v.Stderr))
		case *shoalv1.ExecResponse_ExitCode:
			return exitStatus(int(v.ExitCode))
		}
		s.at = time.Now()
	}
}

func exitStatus(code int) error {
	if code != 0 {
		return &cli.ExitError{Code: code}
	}
	return nil
}

// attend is the foreground of a task's new run: its output and exit status, its input if
// stdin, and this program's signals if proxy.
func attend(ctx context.Context, c *cli.Env, t *shoalv1.Task, stdin, proxy bool) error {
	start := &shoalv1.ExecRequest_Start{Task: t.Id, Attach: true, Stdin: stdin, Tty: t.Spec.Tty, Run: t.Run}
	s, end, err := openSession(ctx, c, t.Node, start, proxy)
	if err != nil {
		return err
	}
	err = s.attended(t)
	end()
	// Its name and its addresses are free when this returns.
	if t.Spec.AutoRemove {
		_ = removeTask(ctx, c, t.Id)
	}
	for limit := time.Now().Add(5 * time.Second); time.Now().Before(limit); {
		ts, lerr := c.Tasks(context.WithoutCancel(ctx), &shoalv1.ListTasksRequest{Refs: []string{t.Id}, All: true})
		if lerr != nil || len(ts) == 0 || !t.Spec.AutoRemove && client.Ended(ts[0]) {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	return err
}

// attended follows a task's program to its end, over the ends of agents.
func (s *session) attended(t *shoalv1.Task) error {
	err := s.once(cli.Raw(s.c.Out), cli.Raw(s.c.Err))
	var lost *lostError
	if errors.As(err, &lost) {
		if t.Spec.Tty {
			// What it wrote meanwhile is lost to the screen.
			err = s.again(t, cli.Raw(s.c.Out), cli.Raw(s.c.Err))
		} else {
			err = s.rest(t)
		}
	}
	var exit *cli.ExitError
	if err == nil || errors.As(err, &exit) {
		return err
	}
	if connect.CodeOf(err) != connect.CodeFailedPrecondition {
		return fmt.Errorf("%s: task %s may still be running: see 'shoal ps -a'", client.Message(err), t.Name)
	}
	exit = &cli.ExitError{Code: 125, Err: err}
	var failed *connect.Error
	if errors.As(err, &failed) {
		if n, aerr := strconv.Atoi(failed.Meta().Get(peer.ExitHeader)); aerr == nil && n != 0 {
			exit.Code = n
		}
	}
	return exit
}

// again connects anew until the task has ended, or is gone.
func (s *session) again(t *shoalv1.Task, out, errs io.Writer) error {
	said := out == io.Discard // who follows the output says it
	for since := time.Now(); s.ctx.Err() == nil; {
		err := s.once(out, errs)
		var exit *cli.ExitError
		if err == nil || errors.As(err, &exit) {
			return err
		}
		if st := s.ended(t); st != nil {
			return outcome(t, st)
		}
		if s.at.After(since) {
			since, said = time.Now(), out == io.Discard
		}
		if time.Since(since) > 3*time.Second && !said {
			fmt.Fprintf(cli.Raw(s.c.Err), "shoal: task %s: %s: waiting\r\n", t.Name, printable.Line(client.DescribeUnreachable(err)))
			said = true
		}
		sleep.For(s.ctx, 200*time.Millisecond)
	}
	return s.ctx.Err()
}

// skipLimit is how much output is skipped byte by byte: of more, a task's files may
// not have the beginning any more.
const skipLimit = 16 << 20

// rest passes on what is left of the output of a task whose session was cut, from
// what its node keeps of it: exactly behind what was passed on before. Input and
// signals go by a session as before.
func (s *session) rest(t *shoalv1.Task) error {
	skip := s.seen
	o := client.LogOptions{Follow: true}
	if skip[0]+skip[1] > skipLimit {
		o.Since, skip = s.at, [2]int64{}
		fmt.Fprintln(s.c.Err, "shoal: the connection was lost for a moment, and some output may be missing here: see 'shoal logs "+t.Name+"'")
	}
	// The end of the session is not the end of the output: a task that is removed by
	// itself stays until it is read (and removed by who began it).
	s.start.Rest = true
	result := make(chan error, 1)
	go func() { result <- s.again(t, io.Discard, io.Discard) }() // ends with the task or s.ctx
	err := s.c.API().TaskLogs(s.ctx, t, o, client.LogSink{
		Line: func(_ *shoalv1.Task, m *shoalv1.LogsResponse) {
			b, i, w := pieceOf(m.Line), 0, s.c.Out
			if m.Stderr {
				i, w = 1, s.c.Err
			}
			n := min(skip[i], int64(len(b)))
			skip[i] -= n
			_, _ = w.Write(b[n:])
		},
		Note: func(t *shoalv1.Task, text string) { fmt.Fprintf(s.c.Err, "shoal: task %s: %s\n", t.Name, text) },
	})
	if err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-time.After(5 * time.Second):
	}
	if st := s.ended(t); st != nil {
		return outcome(t, st)
	}
	return <-result
}

// pieceOf is a line of a task's output with its newline; a piece of a line that is
// too long for one has none.
func pieceOf(line []byte) []byte {
	if len(line) >= spec.MaxLogLine {
		return line
	}
	return append(line, '\n')
}

// ended is the status of a task that has ended, nil while it has not, or that is not
// known. One that nobody knows any more is lost.
func (s *session) ended(t *shoalv1.Task) *shoalv1.TaskStatus {
	ctx, cancel := context.WithTimeout(s.ctx, 10*time.Second)
	defer cancel()
	here := func() *shoalv1.Task {
		resp, err := s.c.Node().Tasks(rpc.OnNode(ctx, t.Node), &shoalv1.TasksRequest{})
		if err != nil {
			return nil
		}
		i := slices.IndexFunc(resp.Tasks, func(o *shoalv1.Task) bool { return o.Id == t.Id })
		if i < 0 {
			return nil
		}
		return resp.Tasks[i]
	}
	if o := here(); o != nil {
		if client.Ended(o) && o.Run >= t.Run {
			return o.Status
		}
		return nil
	}
	ts, err := s.c.Tasks(ctx, &shoalv1.ListTasksRequest{Refs: []string{t.Id}, All: true})
	switch {
	case err != nil && connect.CodeOf(err) == connect.CodeNotFound:
		if o := here(); o != nil && client.Ended(o) {
			return o.Status // its node keeps it for a moment
		}
		return &shoalv1.TaskStatus{State: spec.TaskLost.String(), Message: "it has ended and is removed: its exit status is not known"}
	case err == nil && len(ts) == 1 && client.Ended(ts[0]) && ts[0].Status.GetRun() >= t.Run:
		return ts[0].Status
	}
	return nil
}

// outcome is the exit of a task whose end was learned from its status.
func outcome(t *shoalv1.Task, st *shoalv1.TaskStatus) error {
	if st.State == spec.TaskLost.String() || st.State == spec.TaskFailed.String() && st.ExitCode == 0 {
		return &cli.ExitError{Code: 125, Err: fmt.Errorf("task %s %s: %s", t.Name, st.State, st.Message)}
	}
	return exitStatus(int(st.ExitCode))
}
