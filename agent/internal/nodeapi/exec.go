package nodeapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"sync"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/runner"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/rpcerr"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// ExitHeader is the header of an error of Exec that has the exit status of a program that did not start.
const ExitHeader = peer.ExitHeader

// Exec runs a command inside a task.
func (a *Server) Exec(ctx context.Context, stream rpc.BidiStream[shoalv1.ExecRequest, shoalv1.ExecResponse]) error {
	first, err := stream.Receive()
	if err != nil {
		return err
	}
	start := first.GetStart()
	if start == nil {
		return apierr.Invalid("exec: the first message must be a start request")
	}
	if len(start.Command) == 0 && !start.Attach {
		return apierr.Invalid("exec: no command is given")
	}
	var t spec.Task
	if start.Attach {
		t, err = a.comingTask(ctx, start.Task, int(start.Run))
	} else {
		t, err = a.task(ctx, start.Task)
	}
	if err != nil {
		return err
	}
	var sendMu sync.Mutex
	send := func(r *shoalv1.ExecResponse) error {
		sendMu.Lock()
		defer sendMu.Unlock()
		return stream.Send(r)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stdinR, stdinW := io.Pipe()
	defer stdinR.Close()
	es := runtime.ExecSpec{Command: start.Command, Env: start.Env, Dir: start.Dir, User: start.User, TTY: start.Tty,
		Rows: uint16(start.Rows), Cols: uint16(start.Cols),
		Stdout: writerFunc(func(b []byte) error {
			return send(&shoalv1.ExecResponse{Msg: &shoalv1.ExecResponse_Stdout{Stdout: b}})
		}),
		Stderr: writerFunc(func(b []byte) error {
			return send(&shoalv1.ExecResponse{Msg: &shoalv1.ExecResponse_Stderr{Stderr: b}})
		}),
	}
	if start.Stdin {
		es.Stdin = stdinR
	}
	es.Detach = start.Detach
	var proc runtime.Process
	if start.Attach {
		proc, err = a.cfg.Runtime.Attach(ctx, t.ID, runtime.AttachSpec{Rows: es.Rows, Cols: es.Cols, Stdin: es.Stdin, Stdout: es.Stdout, Stderr: es.Stderr,
			KeepInput: start.GetKeepInput()})
	} else if a.cfg.Tasks.Paused(ctx, t.ID) {
		err = errors.New("it is paused: resume it first")
	} else {
		proc, err = a.cfg.Runtime.Exec(ctx, t.ID, es)
	}
	if err != nil {
		return execError(connect.CodeFailedPrecondition, t, err)
	}
	defer a.sessions.add(start.Id, proc)()
	// Ends with the stream, which ends when this handler returns.
	go func() {
		defer stdinW.Close()
		for {
			msg, err := stream.Receive()
			if err != nil {
				if !errors.Is(err, io.EOF) {
					// The client is gone: so goes its command. Or this agent ends, which
					// is not the end of an attached program's input.
					stdinW.CloseWithError(err)
					cancel()
				}
				return
			}
			switch v := msg.Msg.(type) {
			case *shoalv1.ExecRequest_Stdin:
				if start.Stdin {
					// A command that no longer reads is no error of the client's.
					_, _ = stdinW.Write(v.Stdin)
				}
			case *shoalv1.ExecRequest_StdinEof:
				stdinW.Close()
			case *shoalv1.ExecRequest_Resize_:
				_ = proc.Resize(uint16(v.Resize.Rows), uint16(v.Resize.Cols))
			case *shoalv1.ExecRequest_Signal:
				_ = proc.Signal(int(v.Signal))
			}
		}
	}()
	code, err := proc.Wait()
	if errors.Is(err, runtime.ErrDetached) {
		return nil
	}
	if start.Attach && !start.Rest && ctx.Err() == nil && !errors.Is(err, runtime.ErrClosing) {
		a.cfg.Tasks.MarkExitRead(t.ID)
	}
	if errors.Is(err, runtime.ErrClosing) {
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf("task %s: %w", t.Name, err))
	}
	if err != nil && start.Attach {
		if _, st, ok := a.cfg.Tasks.Find(t.ID); ok && st.Message != "" {
			err = errors.New(st.Message) // why it did not come to run
		}
		failed := connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("task %s: %w", t.Name, err))
		failed.Meta().Set(ExitHeader, strconv.Itoa(code))
		return failed
	}
	if err != nil {
		return execError(connect.CodeInternal, t, err)
	}
	return send(&shoalv1.ExecResponse{Msg: &shoalv1.ExecResponse_ExitCode{ExitCode: int32(code)}})
}

// execError returns the error of a command that could not be run. Clients choose their exit status by its cause.
func execError(code connect.Code, t spec.Task, err error) error {
	why := cause.Other
	switch {
	case errors.Is(err, fs.ErrNotExist):
		why = cause.NoFile
	case errors.Is(err, syscall.EACCES):
		why = cause.NoPermission
	}
	return rpcerr.New(code, cause.Errorf(why, "exec in task %s: %w", t.Name, err))
}

// comingTask is task for one that was only just made, or started again: it waits until
// the sandbox of that run is there.
func (a *Server) comingTask(ctx context.Context, id string, run int) (spec.Task, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	limit := time.Now().Add(dataplane.WireTimeout)
	for {
		t, err := a.task(ctx, id)
		if a.ctx.Err() != nil {
			return t, connect.NewError(connect.CodeUnavailable, runtime.ErrClosing)
		}
		if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
			return t, err
		}
		if err == nil && t.Run >= run {
			if st, rerr := a.cfg.Runtime.Status(ctx, id); rerr == nil && st.Err != spec.NeverStarted {
				return t, nil
			}
			if _, st, ok := a.cfg.Tasks.Find(id); ok && st.State.Ended() {
				failed := connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("task %s: %s", t.Name, cmp.Or(st.Message, st.State.String())))
				failed.Meta().Set(ExitHeader, "125")
				return t, failed
			} else if ok && t.Spec.Image != "" && st.State <= spec.TaskPreparing {
				// Its image may take long; what bounds that is the pull's own.
				limit = time.Now().Add(dataplane.WireTimeout)
			}
		}
		if !sleep.For(ctx, runner.ReadyInterval) || time.Now().After(limit) {
			if err == nil {
				err = connect.NewError(connect.CodeUnavailable, fmt.Errorf("task %s was not created within %s: see 'shoal ps -a'", t.Name, dataplane.WireTimeout))
			}
			return t, err
		}
	}
}

type writerFunc func([]byte) error

func (f writerFunc) Write(b []byte) (int, error) {
	if err := f(b); err != nil {
		return 0, err
	}
	return len(b), nil
}
