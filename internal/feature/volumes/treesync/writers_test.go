package treesync

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// slowWrite begins to overwrite a file with a direct write of AIO, which takes about three seconds. The file is closed
// when slowWrite returns. wait waits for the end of the write.
func slowWrite(t *testing.T, path string, data []byte) (wait func()) {
	group, err := os.MkdirTemp("/sys/fs/cgroup/blkio", "shoal-test-")
	if err != nil {
		t.Skipf("needs the controller blkio of cgroup v1: %v", err)
	}
	t.Cleanup(func() { must(t, os.Remove(group)) })
	var st unix.Stat_t
	must(t, unix.Stat(path, &st))
	limit := fmt.Sprintf("%d:%d %d", unix.Major(uint64(st.Dev)), unix.Minor(uint64(st.Dev)), len(data)/3)
	must(t, os.WriteFile(filepath.Join(group, "blkio.throttle.write_bps_device"), []byte(limit), 0))
	aligned, err := unix.Mmap(-1, 0, len(data), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	must(t, err)
	copy(aligned, data)
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	must(t, err)
	defer unix.Close(fd)

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread := []byte(strconv.Itoa(unix.Gettid()))
	must(t, os.WriteFile(filepath.Join(group, "tasks"), thread, 0))
	defer func() { must(t, os.WriteFile(filepath.Join(group, "../tasks"), thread, 0)) }()
	var queue uintptr
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&queue)), 0); errno != 0 {
		t.Fatal(errno)
	}
	const write = 1 // IOCB_CMD_PWRITE
	request := &struct {
		_, _      uint64
		opcode, _ uint16
		fd        uint32
		data      *byte
		size      uint64
		_, _, _   uint64
	}{opcode: write, fd: uint32(fd), data: &aligned[0], size: uint64(len(data))}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, queue, 1, uintptr(unsafe.Pointer(&request))); errno != 0 {
		t.Fatal(errno)
	}
	return func() {
		_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, queue, 0, 0)
		must(t, unix.Munmap(aligned))
	}
}

// A write sets the file's times when it begins, so they don't show its end.
func TestDirectWriteInFlight(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"ext4", "xfs"} {
		for _, frozen := range []bool{false, true} {
			t.Run(fmt.Sprint(kind, " frozen ", frozen), func(t *testing.T) {
				t.Parallel()
				from, to := mounted(t, kind, ""), t.TempDir()
				table := filepath.Join(from, "table")
				must(t, os.WriteFile(table, noise(1, 12<<20), 0o600))
				f, err := os.Open(table)
				must(t, err, f.Sync(), f.Close())
				r, mirror := &Receiver{Dir: to}, NewMirror(from, to)
				defer mirror.Close()
				wait := slowWrite(t, table, noise(2, 12<<20))
				settle(t, table)
				for _, last := range []bool{false, true} {
					if frozen {
						_, err = mirror.Round(t.Context(), map[bool]Writers{true: Frozen}[last])
					} else {
						_, err = oneRound(from, r, last, 0)
					}
					must(t, err)
				}
				wait()
				wantSame(t, from, to)
			})
		}
	}
}

func TestFileAtRestIsNotReadAgain(t *testing.T) {
	t.Parallel()
	from, r := mounted(t, "ext4", ""), &Receiver{Dir: t.TempDir()}
	in := func(name string) string { return filepath.Join(from, name) }
	must(t, os.WriteFile(in("rest"), []byte("a"), 0o600), os.WriteFile(in("open"), []byte("a"), 0o600))
	f, err := os.OpenFile(in("open"), os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	settle(t, in("open"))
	_, err = oneRound(from, r, false, 0)
	must(t, err)
	if r.tree.files["rest"].stamp.Size >= 0 || r.tree.files["open"].stamp != (stamp{}) {
		t.Errorf("the stamps are %v and %v", r.tree.files["rest"].stamp, r.tree.files["open"].stamp)
	}

	// A mapping that is made later changes the stamp, though the page was dirty before.
	g, err := os.OpenFile(in("rest"), os.O_RDWR, 0)
	must(t, err)
	mapped, err := unix.Mmap(int(g.Fd()), 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err, g.Close())
	mapped[0]++
	must(t, unix.Munmap(mapped), f.Close())
	_, err = oneRound(from, r, true, 0)
	must(t, err)
	wantSame(t, from, r.Dir)
}

// holdLease takes a write lease on a new file, and takes it again whenever it can. While gives is false, it keeps it.
func holdLease(t *testing.T, path string, gives func() bool) {
	f, err := os.Create(path)
	must(t, err)
	_, err = f.WriteString("leased")
	must(t, err)
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	t.Cleanup(func() { cancel(); <-done })
	go func() {
		defer close(done)
		defer f.Close()
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			if has, _ := unix.FcntlInt(f.Fd(), unix.F_GETLEASE, 0); has != unix.F_WRLCK && gives() {
				_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
				_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
			}
		}
	}()
}

func TestLease(t *testing.T) {
	t.Parallel()
	from, r := t.TempDir(), &Receiver{Dir: t.TempDir()}
	holdLease(t, filepath.Join(from, "a"), func() bool { return true })
	_, err := oneRound(from, r, false, 0)
	must(t, err)
	wantSame(t, from, r.Dir)
}

func TestLeaseOfAFrozenProgram(t *testing.T) {
	t.Parallel()
	from := t.TempDir()
	var frozen atomic.Bool
	holdLease(t, filepath.Join(from, "a"), func() bool { return !frozen.Load() })
	mirror := NewMirror(from, t.TempDir())
	defer mirror.Close()
	for _, step := range []struct {
		frozen bool
		want   error
	}{{true, ErrLeased}, {false, nil}, {true, nil}} {
		frozen.Store(step.frozen)
		sent, err := mirror.Round(t.Context(), map[bool]Writers{true: Frozen}[step.frozen])
		must(t, err)
		if !errors.Is(sent.Disturbed, step.want) {
			t.Fatalf("frozen %t: %v, want %v", step.frozen, sent.Disturbed, step.want)
		}
	}
}
