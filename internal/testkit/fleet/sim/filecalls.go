package sim

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file holds or fails this process's system calls about files, with seccomp_unotify(2). A frozen file system would
// need root, and a test that is killed meanwhile could never end.

// callKind is what a system call does to a file.
type callKind int

const (
	creates callKind = iota
	enlarges
	changes
	asksRoom
)

// fileCalls are the intercepted calls. name is the index of the argument with the file's name; -1: a descriptor
// in the first argument stands for the file.
var fileCalls = map[uint32]struct {
	kind callKind
	name int
}{
	unix.SYS_OPENAT: {creates, 1}, unix.SYS_MKDIRAT: {creates, 1}, unix.SYS_UNLINKAT: {changes, 1},
	unix.SYS_FALLOCATE: {enlarges, -1}, unix.SYS_FTRUNCATE: {enlarges, -1},
	unix.SYS_FSYNC: {changes, -1}, unix.SYS_FDATASYNC: {changes, -1},
	unix.SYS_STATFS: {asksRoom, 0}, unix.SYS_FSTATFS: {asksRoom, -1},
}

// notification is the kernel's struct seccomp_notif, and response its struct seccomp_notif_resp.
type (
	notification struct {
		id         uint64
		thread, _  uint32
		number, _  uint32
		_          uint64
		parameters [6]uint64
	}
	response struct {
		id    uint64
		_     int64
		errno int32
		flags uint32
	}
)

// fileCall is a system call that waits for its verdict.
type fileCall struct {
	notification
	kind callKind
}

// verdict ends a call with an error number, or lets the kernel carry it out.
type verdict struct {
	errno   unix.Errno
	proceed bool
}

var proceed = verdict{proceed: true}

// interceptFileCalls has disks decide the fileCalls, for the rest of the process's life.
var interceptFileCalls = sync.OnceValue(func() error {
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH |
		unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW
	filter := fileCallFilter()
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("a harmed disk needs seccomp's notifications, of Linux 5.7: %w", errno)
	}
	go serveFileCalls(listener) // a filter can't be removed, so this ends with the process
	return nil
})

// fileCallFilter returns a program that selects the fileCalls. It leaves out an openat without O_CREAT.
func fileCallFilter() []unix.SockFilter {
	const (
		load, equals  = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		thirdArgument = 32 // the offset of its low half in a little-endian struct seccomp_data
	)
	numbers := slices.DeleteFunc(slices.Sorted(maps.Keys(fileCalls)), func(n uint32) bool { return n == unix.SYS_OPENAT })
	filter := []unix.SockFilter{{Code: load}}
	for i, n := range numbers {
		filter = append(filter, unix.SockFilter{Code: equals, K: n, Jt: uint8(len(numbers) - i + 3)})
	}
	return append(filter,
		unix.SockFilter{Code: equals, K: unix.SYS_OPENAT, Jf: 2},
		unix.SockFilter{Code: load, K: thirdArgument},
		unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K, K: unix.O_CREAT, Jt: 1},
		unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
}

func serveFileCalls(listener uintptr) {
	runtime.LockOSThread()
	reply := func(id uint64, v verdict) {
		r := response{id: id, errno: -int32(v.errno)}
		if v.proceed {
			r.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
		}
		// This fails if a signal has interrupted the call. The kernel then repeats the call, and asks again.
		for errno := unix.EINTR; errno == unix.EINTR; {
			_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&r)))
		}
	}
	for {
		var n notification
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n))); {
		case errno != 0: // a signal has interrupted this call, or the other
		case disks.any():
			go func() { reply(n.id, disks.answer(fileCall{n, fileCalls[n.number].kind})) }() // ends with the stall
		default:
			reply(n.id, proceed)
		}
	}
}

// path returns the file that the call is about, or "" if the caller has gone.
func (c fileCall) path() string {
	name := ""
	if at := fileCalls[c.number].name; at >= 0 {
		text := make([]byte, unix.PathMax)
		n, _ := unix.ProcessVMReadv(int(c.thread), local(&text[0], len(text)), c.remote(at, len(text)), 0)
		text, _, _ = bytes.Cut(text[:max(n, 0)], []byte{0})
		if name = string(text); filepath.IsAbs(name) || at == 0 {
			return name
		}
	}
	dir, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", c.thread, int32(c.parameters[0])))
	return filepath.Join(dir, name)
}

func local(b *byte, size int) []unix.Iovec {
	v := unix.Iovec{Base: b}
	v.SetLen(size)
	return []unix.Iovec{v}
}

// remote returns the caller's memory that an argument points to.
func (c fileCall) remote(argument, size int) []unix.RemoteIovec {
	return []unix.RemoteIovec{{Base: uintptr(c.parameters[argument]), Len: size}}
}

// needsRoom reports whether the call fails on a full disk.
func (c fileCall) needsRoom(path string) bool {
	file, err := os.Stat(path)
	switch {
	case c.kind == creates:
		return errors.Is(err, os.ErrNotExist)
	case c.number == unix.SYS_FTRUNCATE:
		return err == nil && int64(c.parameters[1]) > file.Size()
	}
	return c.kind == enlarges
}

// showFull answers a statfs with the figures of a directory on a sound disk, but without free space.
func (c fileCall) showFull(sound string) verdict {
	var fs unix.Statfs_t
	if unix.Statfs(sound, &fs) != nil {
		return proceed
	}
	fs.Bfree, fs.Bavail = 0, 0
	size := int(unsafe.Sizeof(fs))
	if _, err := unix.ProcessVMWritev(int(c.thread), local((*byte)(unsafe.Pointer(&fs)), size), c.remote(1, size), 0); err != nil {
		return proceed
	}
	return verdict{}
}
