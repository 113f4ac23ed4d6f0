package lab

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/proc"
)

func TestCuts(t *testing.T) {
	l := fakeLab(t, Options{})
	a, b, other := listen(t, l, 1, 7000), listen(t, l, 2, 7000), listen(t, l, 2, 7001)
	lost := func(from, to socket) {
		t.Helper()
		if from.send(to.addr, to, 1, 200*time.Millisecond).IsValid() {
			t.Errorf("a datagram from %s reaches %s", from.addr, to.addr)
		}
	}
	oneWay, onePort := Cut{From: "node1", To: "node2"}, Cut{To: "node2", Port: 7000}
	must(t, l.Cut(t.Context(), oneWay, onePort))
	lost(a, other)
	b.reaches(t, a.addr, a)
	must(t, l.Uncut(t.Context(), oneWay))
	a.reaches(t, other.addr, other)
	lost(a, b)
	must(t, l.Uncut(t.Context(), oneWay, onePort))
	a.reaches(t, b.addr, b)
	if err := l.Cut(t.Context(), Cut{From: "node3"}); err == nil {
		t.Error("a node that doesn't exist was cut off")
	}
}

func TestDiskFaultsNeedADisk(t *testing.T) {
	l := testLab(1)
	l.NodeList[0].Dir = t.TempDir()
	must(t, os.Mkdir(l.NodeList[0].DataDir(), 0o700))
	for _, l.DiskBytes = range []int64{0, 1 << 20} {
		if err := l.onDisk("node1", func(*os.File, string) error { return nil }); err == nil {
			t.Errorf("with DiskBytes %d, a plain directory counts as a disk", l.DiskBytes)
		}
	}
}

func TestDiskFaults(t *testing.T) {
	needRoot(t)
	if err := CanHaveDisks(); err != nil {
		t.Skip(err)
	}
	l := fakeLab(t, Options{DiskBytes: 16 << 20})
	kept, file := filepath.Join(l.NodeList[0].DataDir(), "kept"), filepath.Join(l.NodeList[0].DataDir(), "file")
	must(t, os.WriteFile(kept, []byte("kept"), 0o600))
	write := func() error { return errors.Join(os.WriteFile(file, make([]byte, 8192), 0o600), os.RemoveAll(file)) }

	for _, end := range []func() error{
		func() error { return l.ResumeDisk("node1") },
		func() error { return l.PowerCut(t.Context(), "node1") },
	} {
		must(t, l.StallDisk("node1"))
		written := make(chan error, 1)
		go func() { written <- write() }()
		select {
		case err := <-written:
			t.Fatalf("a write to a stalled disk has ended: %v", err)
		case <-time.After(200 * time.Millisecond):
		}
		must(t, end())
		must(t, <-written)
	}

	must(t, l.FillDisk("node1"))
	if err := write(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a write to a full disk: %v", err)
	}
	must(t, l.FreeDisk("node1"))
	must(t, write())

	open, err := os.OpenFile(kept, os.O_WRONLY, 0)
	must(t, err)
	defer open.Close()
	must(t, l.BreakDisk("node1"))
	if _, err := open.WriteString("lost"); !errors.Is(err, syscall.EROFS) {
		t.Errorf("a write to an open file of a read-only disk: %v", err)
	}
	must(t, l.RepairDisk(t.Context(), "node1"))
	must(t, write())
	if b, err := os.ReadFile(kept); string(b) != "kept" {
		t.Errorf("after the repair, the file has %q: %v", b, err)
	}

	must(t, l.Reinstall(t.Context(), "node1"))
	if files, err := os.ReadDir(filepath.Dir(kept)); err != nil || len(files) > 0 || !l.NodeList[0].Running() {
		t.Errorf("after the installation, the disk has %v, or no agent runs: %v", files, err)
	}
	must(t, l.StallDisk("node1")) // Down ends a stall
}

func TestCopy(t *testing.T) {
	l := fakeLab(t, Options{})
	original := &l.NodeList[1]
	must(t, os.WriteFile(filepath.Join(original.DataDir(), "file"), []byte("kept"), 0o600))
	const record = "tasks/id/task.json"
	must(t, os.MkdirAll(filepath.Dir(filepath.Join(original.DataDir(), record)), 0o700))
	must(t, os.WriteFile(filepath.Join(original.DataDir(), record), []byte(original.Netns+"-task-id"), 0o600))
	from := listen(t, l, 1, 7000)
	for _, addr := range []netip.Addr{netip.MustParseAddr("172.30.0.99"), {}} {
		must(t, l.Link("node2", addr.IsValid()))
		c, err := l.BootCopy(t.Context(), "node2", addr)
		must(t, err)
		if b, err := os.ReadFile(filepath.Join(c.DataDir(), "file")); string(b) != "kept" {
			t.Errorf("the copy's file has %q: %v", b, err)
		}
		if b, err := os.ReadFile(filepath.Join(c.DataDir(), record)); string(b) != c.Netns+"-task-id" {
			t.Errorf("the copy's task has the namespace %q: %v", b, err)
		}
		if !original.Running() || !c.Running() || !slices.Contains(proc.Args(c.PID), "node2") || (c.Addr == original.Addr) == addr.IsValid() {
			t.Errorf("the original is %+v, and the copy %+v with the arguments %v", *original, c, proc.Args(c.PID))
		}
		to := listen(t, &Lab{NodeList: []Node{c}}, 1, 7000)
		from.reaches(t, to.addr, to)
		if _, err := l.BootCopy(t.Context(), "node2", addr); err == nil {
			t.Error("a second copy has booted")
		}
		if addr.IsValid() {
			must(t, l.RemoveCopy(t.Context(), c.Name))
		}
	}
	must(t, os.WriteFile(filepath.Join(l.Copies[0].DataDir(), "file"), []byte("newer"), 0o600))
	must(t, l.KeepCopy(t.Context(), "node2c"))
	if b, err := os.ReadFile(filepath.Join(original.DataDir(), "file")); string(b) != "newer" || !original.Running() {
		t.Errorf("with the copy's disk, the file has %q, or no agent runs: %v", b, err)
	}
	_, err := l.BootCopy(t.Context(), "node2", netip.Addr{})
	must(t, err)
	stored, err := Open(l.Name)
	must(t, err)
	must(t, stored.Down(t.Context()))
	l.Copies = nil
	if names, err := nl.List(l.prefix() + "-"); err != nil || len(names) > 0 {
		t.Errorf("Down has left the namespaces %v: %v", names, err)
	}
}
