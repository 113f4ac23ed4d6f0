package attached

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"os/signal"
	goruntime "runtime"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
)

// The keeper is a process that holds the sockets of the containers' name servers, as the shims do
// for Shoal's own tasks. So the next agent finds the sockets that the node's name server
// reads. There is one keeper for a node, and none if nothing is attached.
//
// The agent gives it each socket, and takes them all back when it starts.

const keeperWord = "names-keeper"

// patience is how long the keeper waits for an agent. The name server keeps its copies of the sockets, and the next
// agent opens others.
const patience = 2 * time.Minute

const (
	callTimeout = 2 * time.Second
	retryAfter  = 30 * time.Second // after the keeper has failed
)

// message is what the agent and the keeper say to each other.
type message struct {
	Op  string `json:"op,omitempty"` // put, drop, or take: each socket is sent back, and an empty message
	ID  string `json:"id,omitempty"` // the task's
	Err string `json:"err,omitempty"`
}

// Dispatch runs the keeper if the arguments name it.
func Dispatch(args []string) (handled bool, exitCode int) {
	if len(args) < 2 || args[1] != keeperWord {
		return false, 0
	}
	// It has to be small. Only its agent ends it, and the machine.
	goruntime.GOMAXPROCS(1)
	debug.SetGCPercent(20)
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGPIPE)
	f := os.NewFile(3, "socket")
	ln, err := net.FileListener(f)
	f.Close()
	u, ok := ln.(*net.UnixListener)
	if err != nil || !ok {
		fmt.Fprintln(os.Stderr, keeperWord+" is for the agent's use")
		return true, 1
	}
	serveSockets(u, patience)
	return true, 0
}

// sockets are those that a keeper has.
type sockets struct {
	mu     sync.Mutex
	fds    map[string][]int // by task
	agents int              // connected
	alone  *time.Timer
}

// serveSockets is the keeper. It returns when it has nothing to keep, or no agent has come for so long.
func serveSockets(ln *net.UnixListener, patience time.Duration) {
	s := &sockets{fds: map[string][]int{}, alone: time.AfterFunc(patience, func() { ln.Close() })}
	var wg sync.WaitGroup
	for {
		c, err := ln.AcceptUnix()
		if errors.Is(err, net.ErrClosed) {
			break
		}
		if err != nil {
			time.Sleep(50 * time.Millisecond) // no more files, for now
			continue
		}
		s.mu.Lock()
		s.agents++
		s.alone.Stop()
		s.mu.Unlock()
		wg.Go(func() {
			for s.serve(c) == nil {
			}
			c.Close()
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.agents--; s.agents == 0 && len(s.fds) == 0 {
				ln.Close()
			} else if s.agents == 0 {
				s.alone.Reset(patience)
			}
		})
	}
	wg.Wait()
	for _, fds := range s.fds {
		fdmsg.CloseFDs(fds)
	}
}

// serve answers one message.
func (s *sockets) serve(c *net.UnixConn) error {
	var m message
	fds, err := fdmsg.ReceiveFDs(c, &m)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch m.Op {
	case "take":
		for _, id := range slices.Sorted(maps.Keys(s.fds)) {
			if err := fdmsg.Send(c, message{ID: id}, s.fds[id]...); err != nil {
				return err
			}
		}
	case "put", "drop":
		fdmsg.CloseFDs(s.fds[m.ID])
		delete(s.fds, m.ID)
		if len(fds) > 0 {
			s.fds[m.ID], fds = fds, nil
		}
	default:
		fdmsg.CloseFDs(fds)
		return fdmsg.Send(c, message{Err: fmt.Sprintf("unknown operation %q", m.Op)})
	}
	fdmsg.CloseFDs(fds)
	return fdmsg.Send(c, message{})
}

// keeper is the agent's side. Runtime.mu guards it.
type keeper struct {
	exe  []string
	path string // of its socket

	conn     *net.UnixConn
	has      map[string]bool // the tasks whose sockets it has
	children []int           // keepers that this agent has started, until they have ended
	retry    time.Time       // not before
}

// take connects to the keeper of an earlier agent, if there is one, and returns what it has.
func (k *keeper) take() (map[string][]*os.File, error) {
	c, err := fdmsg.Dial(k.path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	k.conn, k.has = c, map[string]bool{}
	all := map[string][]*os.File{}
	_ = c.SetDeadline(time.Now().Add(callTimeout))
	err = fdmsg.Send(c, message{Op: "take"})
	for err == nil {
		var m message
		var files []*os.File
		if files, err = fdmsg.Receive(c, &m); err != nil || m.ID == "" {
			break
		}
		all[m.ID], k.has[m.ID] = files, true
	}
	if err != nil {
		k.close()
	}
	return all, err
}

// sync gives the keeper the sockets of all tasks, and nothing else. It starts one if there is none.
func (k *keeper) sync(want map[string]*entry) error {
	k.children = slices.DeleteFunc(k.children, func(pid int) bool {
		got, err := unix.Wait4(pid, nil, unix.WNOHANG, nil)
		return got == pid || err == unix.ECHILD
	})
	if k.conn != nil && gone(k.conn) {
		k.close()
	}
	if len(k.exe) == 0 || time.Now().Before(k.retry) || len(want) == 0 && k.conn == nil {
		return nil
	}
	err := k.give(want)
	if err != nil {
		for _, pid := range k.children {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		k.retry = time.Now().Add(retryAfter)
	}
	if err != nil || len(want) == 0 { // without anything to keep it ends
		k.close()
	}
	return err
}

func (k *keeper) give(want map[string]*entry) error {
	if k.conn == nil {
		if err := k.start(); err != nil {
			return fmt.Errorf("start the keeper of name server sockets: %w", err)
		}
	}
	for id := range k.has {
		if want[id] == nil {
			if err := k.call(message{Op: "drop", ID: id}); err != nil {
				return err
			}
			delete(k.has, id)
		}
	}
	for id, e := range want {
		if k.has[id] {
			continue
		}
		if err := k.call(message{Op: "put", ID: id}, e.dns[:]...); err != nil {
			return err
		}
		k.has[id] = true
	}
	return nil
}

func (k *keeper) call(m message, fds ...int) error {
	_ = k.conn.SetDeadline(time.Now().Add(callTimeout))
	if err := fdmsg.Send(k.conn, m, fds...); err != nil {
		return fmt.Errorf("keeper of name server sockets: %w", err)
	}
	var answer message
	_, err := fdmsg.ReceiveFDs(k.conn, &answer)
	if err == nil && answer.Err != "" {
		err = errors.New(answer.Err)
	}
	if err != nil {
		return fmt.Errorf("keeper of name server sockets: %w", err)
	}
	return nil
}

// start starts a keeper. It inherits its socket, so that it can be called at once.
func (k *keeper) start() error {
	if err := os.RemoveAll(k.path); err != nil {
		return err
	}
	ln, err := fdmsg.Listen(k.path)
	if err != nil {
		return err
	}
	f, err := ln.File()
	ln.Close()
	if err != nil {
		return err
	}
	defer f.Close()
	cmd := exec.Command(k.exe[0], append(slices.Clone(k.exe[1:]), keeperWord, k.path)...) // the path tells whose it is
	cmd.Dir = "/"
	cmd.ExtraFiles = []*os.File{f}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	k.children, k.has = append(k.children, cmd.Process.Pid), map[string]bool{}
	_ = cmd.Process.Release() // sync waits for it
	k.conn, err = fdmsg.Dial(k.path)
	return err
}

// close leaves the keeper alone with what it has.
func (k *keeper) close() {
	if k.conn != nil {
		k.conn.Close()
		k.conn, k.has = nil, nil
	}
}

// gone reports whether the other end of a connection is closed. It says nothing by itself.
func gone(c *net.UnixConn) bool {
	rc, err := c.SyscallConn()
	if err != nil {
		return true
	}
	n := 0
	err = rc.Control(func(fd uintptr) { n, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0) })
	return err != nil || n > 0
}
