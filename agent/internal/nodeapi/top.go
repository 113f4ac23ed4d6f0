package nodeapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/kernel/proc"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Kill sends a signal to a task's program.
func (a *Server) Kill(ctx context.Context, req *shoalv1.KillRequest) (*shoalv1.KillResponse, error) {
	t, err := a.task(ctx, req.Task)
	if err != nil {
		return nil, err
	}
	// Before the signal, or the program's end could be recorded first.
	if here, _ := a.cfg.Tasks.Local(t.ID); here.Program.Running {
		if n, err := spec.ParseSignal(req.GetSignal()); err == nil {
			a.cfg.Journal.Container(t, "kill", "signal", strconv.Itoa(int(n)))
		}
	}
	if req.GetLast() {
		a.cfg.Tasks.LastRun(t.ID)
	}
	err = a.cfg.Runtime.Signal(ctx, t.ID, req.Signal)
	if errors.Is(err, runtime.ErrNotFound) {
		err = errors.New("its program is not running")
	}
	if err != nil {
		return nil, connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("kill task %s: %w", t.Name, err))
	}
	a.cfg.Tasks.Resumed(t.ID)
	return &shoalv1.KillResponse{}, nil
}

// psTimeout bounds a run of ps(1), which reads /proc once.
const psTimeout = 10 * time.Second

// Top lists the processes of a task.
func (a *Server) Top(ctx context.Context, req *shoalv1.TopRequest) (*shoalv1.TopResponse, error) {
	t, err := a.task(ctx, req.Task)
	if err != nil {
		return nil, err
	}
	_, st, _ := a.cfg.Tasks.Find(t.ID)
	fail := func(err error) (*shoalv1.TopResponse, error) {
		return nil, connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("top of task %s: %w", t.Name, err))
	}
	if st.PID == 0 {
		return fail(errors.New("its program is not running"))
	}
	ps, err := exec.LookPath("ps")
	if err != nil {
		return fail(fmt.Errorf("node %s has no ps command: install procps there", a.nodeName()))
	}
	args := req.Args
	if len(args) == 0 {
		args = []string{"-ef"}
	}
	ctx, cancel := context.WithTimeout(ctx, psTimeout)
	defer cancel()
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, ps, args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		first, _, _ := strings.Cut(strings.TrimSpace(errs.String()), "\n")
		return fail(fmt.Errorf("ps %s: %w: %s", strings.Join(args, " "), err, first))
	}
	lines, err := ofProcesses(out.String(), pidsBeside(st.PID))
	if err != nil {
		return fail(err)
	}
	return &shoalv1.TopResponse{Lines: lines}, nil
}

// ofProcesses keeps the lines of ps that are of some processes, and the first, which
// tells which column is the process's ID.
func ofProcesses(ps string, pids []int) ([]string, error) {
	lines := strings.Split(strings.TrimRight(ps, "\n"), "\n")
	at := slices.Index(strings.Fields(lines[0]), "PID")
	if at < 0 {
		return nil, fmt.Errorf("ps shows no column PID: it shows %q", lines[0])
	}
	out := lines[:1:1]
	for _, l := range lines[1:] {
		f := strings.Fields(l)
		if len(f) <= at {
			continue
		}
		if pid, err := strconv.Atoi(f[at]); err == nil && slices.Contains(pids, pid) {
			out = append(out, l)
		}
	}
	return out, nil
}

// pidsBeside are the processes in the PID namespace of one (pid_namespaces(7)), the
// task's own init process included; none if it has just ended. Of a container in the node's own
// namespace ('run --pid host') they are those of its control group.
func pidsBeside(pid int) []int {
	ns := func(p int) string {
		l, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", p))
		return l
	}
	own := ns(pid)
	if own == ns(os.Getpid()) {
		ns = func(p int) string {
			b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", p))
			return string(b)
		}
		own = ns(pid)
	}
	pids, err := proc.PIDs()
	if own == "" || err != nil {
		return nil
	}
	return slices.DeleteFunc(pids, func(p int) bool { return ns(p) != own })
}
