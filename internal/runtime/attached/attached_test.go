package attached

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/kernel/proc"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/process"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
	"github.com/shoalnet/shoal/spec"
)

func TestMain(m *testing.M) {
	if handled, code := Dispatch(os.Args); handled {
		os.Exit(code)
	}
	os.Exit(m.Run())
}

type fixture struct {
	*testing.T
	*Runtime
	dir, instance string
	left          []string // namespaces that Leave was called for
}

func setup(t *testing.T) *fixture {
	needtest.Root(t)
	f := &fixture{T: t, dir: t.TempDir(), instance: nltest.Prefix(t, "att")}
	f.open()
	t.Cleanup(func() {
		for id := range f.all {
			if err := f.Remove(context.Background(), id); err != nil {
				t.Error(err)
			}
		}
		f.Runtime.Close()
	})
	return f
}

// open makes a Runtime on the same directories, as a restarted agent does.
func (f *fixture) open() {
	f.Helper()
	log := slog.New(slog.DiscardHandler)
	rt, err := process.New(process.Config{StateDir: filepath.Join(f.dir, "state"), RunDir: filepath.Join(f.dir, "run"), Log: log})
	if err != nil {
		f.Fatal(err)
	}
	f.Runtime, err = New(rt, Config{Instance: f.instance, Dir: filepath.Join(f.dir, "attached"), Log: log, Exe: []string{os.Args[0]},
		Leave: func(ns string) error { f.left = append(f.left, ns); return nil }})
	if err != nil {
		f.Fatal(err)
	}
}

// container makes the namespace of a container, and its task.
func (f *fixture) container(name string) runtime.Task {
	f.Helper()
	ns := nltest.Prefix(f.T, "foreign") + "-" + name
	if err := nl.Create(ns); err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = nl.Remove(ns) })
	return runtime.Task{ID: spec.NewID(), Name: name, Data: []byte(name), Spec: spec.TaskSpec{Owner: spec.Owner{Kind: spec.OwnerCNI, ID: name, Netns: nl.Path(ns)}}}
}

func (f *fixture) state(t runtime.Task) runtime.State {
	f.Helper()
	st, err := f.Status(context.Background(), t.ID)
	if err != nil {
		f.Fatal(err)
	}
	return st.State
}

func TestLifeOfAContainer(t *testing.T) {
	f, ctx := setup(t), t.Context()
	web := f.container("web")
	sb, err := f.Create(ctx, web)
	if err != nil {
		t.Fatal(err)
	}
	if !nl.SameNamespace(web.Spec.Owner.Netns, nl.Path(sb.Netns)) {
		t.Errorf("namespace %s is not the container's", sb.Netns)
	}
	if err := f.Start(ctx, web.ID); err != nil {
		t.Fatal(err)
	}
	// A question that is sent from inside reaches the name server.
	ask := func() {
		t.Helper()
		err := nl.Do(sb.Netns, func() error {
			c, err := net.DialUDP("udp4", nil, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 11), Port: int(sb.DNSPort)})
			if err == nil {
				_, err = c.Write([]byte("?"))
				c.Close()
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	answer := func() {
		t.Helper()
		pc, ln, err := f.DNSSockets(ctx, web.ID)
		if err != nil {
			t.Fatal(err)
		}
		defer pc.Close()
		defer ln.Close()
		_ = pc.SetReadDeadline(time.Now().Add(10 * time.Second))
		if n, _, err := pc.ReadFrom(make([]byte, 9)); n != 1 || err != nil {
			t.Errorf("read %d bytes, %v", n, err)
		}
	}
	ask()
	answer()
	if _, err := f.Exec(ctx, web.ID, runtime.ExecSpec{Command: []string{"true"}}); !errors.Is(err, ErrForeign) {
		t.Errorf("exec: %v", err)
	}

	// What is asked while no agent runs waits for the next one.
	f.Runtime.Close()
	ask()
	f.open()
	if all, err := f.List(ctx); err != nil || len(all) != 1 || all[0].State != runtime.Running || all[0].Sandbox != sb || string(all[0].Data) != "web" {
		t.Errorf("after a restart: %+v, %v", all, err)
	}
	answer()

	// The same after the keeper was killed.
	keeper := f.keeper.children
	if len(keeper) > 0 {
		t.Errorf("a restart has started another keeper: %v", keeper)
	}
	f.kill()
	f.ended()
	f.Runtime.Close()
	ask()
	f.open()
	answer()

	// It dies, and nobody says so.
	events := f.Events(ctx)
	if err := nl.Remove(filepath.Base(web.Spec.Owner.Netns)); err != nil {
		t.Fatal(err)
	}
	select {
	case e := <-events:
		if e.ID != web.ID || f.state(web) != runtime.Exited {
			t.Errorf("event of %s, which is %s", e.ID, f.state(web))
		}
	case <-time.After(30 * time.Second):
		t.Fatal("its end was not noticed")
	}
	if err := f.Remove(ctx, web.ID); err != nil {
		t.Fatal(err)
	}
	if len(f.left) != 1 || f.left[0] != sb.Netns {
		t.Errorf("left %v, want %s", f.left, sb.Netns)
	}
	if _, err := f.Status(ctx, web.ID); !errors.Is(err, runtime.ErrNotFound) {
		t.Errorf("after its removal: %v", err)
	}
	for end := time.Now().Add(30 * time.Second); f.pid() != 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the keeper runs without anything to keep")
		}
	}
}

// pid is the keeper's, or 0.
func (f *fixture) pid() int {
	f.Helper()
	pids, err := proc.PIDs()
	if err != nil {
		f.Fatal(err)
	}
	for _, pid := range pids {
		if args := proc.Args(pid); len(args) == 3 && args[1] == keeperWord && args[2] == f.keeper.path {
			return pid
		}
	}
	return 0
}

// kill kills the keeper.
func (f *fixture) kill() {
	f.Helper()
	pid := f.pid()
	if pid == 0 {
		f.Fatal("there is no keeper")
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		f.Fatal(err)
	}
	for f.keeper.conn != nil && !gone(f.keeper.conn) {
		time.Sleep(time.Millisecond)
	}
}

// TestKeeperAlone: a keeper without an agent ends, and with it what it has.
func TestKeeperAlone(t *testing.T) {
	ln, err := fdmsg.Listen(filepath.Join(t.TempDir(), "sock"))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		serveSockets(ln, 10*time.Millisecond)
		close(ended)
	}()
	k := keeper{path: ln.Addr().String()}
	if k.conn, err = fdmsg.Dial(k.path); err != nil {
		t.Fatal(err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := k.call(message{Op: "put", ID: "a"}, int(w.Fd())); err != nil {
		t.Fatal(err)
	}
	w.Close()
	if err := k.call(message{Op: "nosuch"}); err == nil || !strings.Contains(err.Error(), "unknown operation") {
		t.Errorf("an unknown operation: %v", err)
	}
	k.close()
	select {
	case <-ended:
	case <-time.After(30 * time.Second):
		t.Fatal("it does not end")
	}
	if _, err := r.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("it has left a file open: %v", err)
	}
}

func TestStopLeavesTheContainer(t *testing.T) {
	f, ctx := setup(t), t.Context()
	web := f.container("web")
	if _, err := f.Create(ctx, web); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Start(ctx, web.ID), f.Halt(ctx, web.ID, "SIGTERM", time.Second)); err != nil {
		t.Fatal(err)
	}
	if got := f.state(web); got != runtime.Running {
		t.Errorf("after the agent's end it is %s", got)
	}
	if err := f.Stop(ctx, web.ID, "SIGTERM", time.Second); err != nil {
		t.Fatal(err)
	}
	if got := f.state(web); got != runtime.Exited {
		t.Errorf("it is %s", got)
	}
	if err := errors.Join(f.Release(ctx, web.ID), f.Release(ctx, web.ID)); err != nil {
		t.Fatal(err)
	}
	if h, err := nl.Open(filepath.Base(web.Spec.Owner.Netns)); err != nil {
		t.Errorf("the container's namespace: %v", err)
	} else {
		h.Close()
	}
}

// TestNoContainer: only a network namespace of another program can be attached, and nothing stays
// of an attempt.
func TestNoContainer(t *testing.T) {
	f, ctx := setup(t), t.Context()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	web := f.container("web")
	sb, err := f.Create(ctx, web)
	if err != nil {
		t.Fatal(err)
	}
	for netns, want := range map[string]string{
		"/nosuch":           "no such file",
		file:                "is not a network namespace",
		"/proc/self/ns/uts": "another kind",
		"/proc/self/ns/net": "the node's own",
		nl.Path(sb.Netns):   "of Shoal",
		"/dev/null":         "is not a network namespace",
		f.dir:               "is not a network namespace",
	} {
		bad := runtime.Task{ID: spec.NewID(), Name: "bad", Spec: spec.TaskSpec{Owner: spec.Owner{Kind: spec.OwnerCNI, ID: "x", Netns: netns}}}
		if _, err := f.Create(ctx, bad); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", netns, err, want)
		}
		if _, err := f.Status(ctx, bad.ID); !errors.Is(err, runtime.ErrNotFound) {
			t.Errorf("%s: %v", netns, err)
		}
	}
	gone := runtime.Task{ID: spec.NewID(), Name: "gone", Spec: spec.TaskSpec{Owner: spec.Owner{Kind: spec.OwnerCNI, ID: "x", Netns: "/nosuch"}}}
	if _, err := f.Create(ctx, gone); !errors.Is(err, runtime.ErrGone) {
		t.Errorf("a container that has ended: %v", err)
	}
	if names, _ := nl.List(f.instance); len(names) != 1 {
		t.Errorf("namespaces %v, want one", names)
	}
}

// TestLeftovers: what a killed agent did not write down, or wrote down badly, is removed.
func TestLeftovers(t *testing.T) {
	f := setup(t)
	if err := nl.Create(f.instance + infix + "lost"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(f.path("bad"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	f.Runtime.Close()
	f.open()
	if names, _ := nl.List(f.instance); len(names) > 0 {
		t.Errorf("namespaces left: %v", names)
	}
	if _, err := os.Stat(f.path("bad")); err == nil {
		t.Error("the bad record is left")
	}
}

// TestNamespaceComesLater: Docker Engine 20.10 attaches a container before its namespace is there.
func TestNamespaceComesLater(t *testing.T) {
	f := setup(t)
	box := f.container("late")
	file := box.Spec.Owner.Netns
	link := filepath.Join(f.dir, "late")
	box.Spec.Owner = spec.Owner{Kind: spec.OwnerDocker, ID: "late", Netns: link}
	ready := make(chan error, 1)
	said := make(chan string, 1)
	go func() { // ends with the test's context at the latest
		_, err := f.Prepare(t.Context(), box, func(s string) { said <- s })
		ready <- err
	}()
	if got := <-said; !strings.Contains(got, "waiting") {
		t.Errorf("it says %q", got)
	}
	select {
	case err := <-ready:
		t.Fatalf("without a namespace it is prepared: %v", err)
	default:
	}
	if err := os.Symlink(file, link); err != nil {
		t.Fatal(err)
	}
	if err := <-ready; err != nil {
		t.Fatal(err)
	}
	if _, err := f.Create(t.Context(), box); err != nil {
		t.Fatal(err)
	}
	box.Spec.Owner.Netns = link + "r"
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.Prepare(ctx, box, func(string) {}); !errors.Is(err, context.Canceled) {
		t.Errorf("of a container that nobody wants any more: %v", err)
	}
}
