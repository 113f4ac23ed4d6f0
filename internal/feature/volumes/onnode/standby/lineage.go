package standby

import (
	"bytes"
	"encoding/binary"
	"errors"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// lineage tells a program that rewrites its few files from one that has found them deleted. Both leave only new files. But
// the first renames these over the old ones, as Redis does with its log, so their names never go away.
//
// The zero value follows no name.
type lineage struct {
	inotify *int
	names   map[watched]bool // of the last moment, and not deleted since
	deleted map[watched]bool // since the last call of follow
}

// watched is a name in a directory that inotify watches.
type watched struct {
	dir  int32
	name string
}

// follow takes the paths of a moment's files in place of the former ones.
func (l *lineage) follow(paths []string) {
	if len(paths) == 0 {
		l.close()
		return
	}
	if l.inotify == nil {
		fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
		if err != nil {
			return // new files then count as replacements
		}
		l.inotify, l.deleted = &fd, map[watched]bool{}
	}
	l.names = map[watched]bool{}
	for _, path := range paths {
		// A deletion that was read already may have come after the moment.
		if name, err := l.watch(path); err == nil && !l.deleted[name] {
			l.names[name] = true
		}
	}
	clear(l.deleted)
}

// unbroken reports whether one of the names has been there all the time, in the directory that is now at its path.
func (l *lineage) unbroken(paths []string) bool {
	if l.inotify == nil {
		return false
	}
	l.read()
	for _, path := range paths {
		if name, err := l.watch(path); err == nil && l.names[name] {
			return true
		}
	}
	return false
}

func (l *lineage) watch(path string) (watched, error) {
	dir, err := unix.InotifyAddWatch(*l.inotify, filepath.Dir(path), unix.IN_DELETE|unix.IN_MOVED_FROM|unix.IN_ONLYDIR|unix.IN_DONT_FOLLOW)
	return watched{int32(dir), filepath.Base(path)}, err
}

func (l *lineage) read() {
	for buf := make([]byte, 64<<10); ; {
		n, err := unix.Read(*l.inotify, buf)
		if err != nil {
			if !errors.Is(err, unix.EAGAIN) {
				clear(l.names)
			}
			return
		}
		for rest := buf[:n]; len(rest) > 0; {
			var e unix.InotifyEvent
			head, _ := binary.Decode(rest, binary.NativeEndian, &e) // the kernel returns whole events
			name := watched{e.Wd, string(bytes.TrimRight(rest[head:head+int(e.Len)], "\x00"))}
			rest = rest[head+int(e.Len):]
			l.deleted[name] = true
			delete(l.names, name)
			if e.Mask&unix.IN_Q_OVERFLOW != 0 {
				clear(l.names)
			}
		}
	}
}

func (l *lineage) close() {
	if l.inotify != nil {
		_ = unix.Close(*l.inotify)
	}
	*l = lineage{}
}
