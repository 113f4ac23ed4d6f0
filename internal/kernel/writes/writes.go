// Package writes tells which parts of which files have changed on ext4, without reading them.
//
// eBPF programs report each change of a followed inode. A write through a memory map is different: the kernel notices
// only the first one to a clean page. So the user of such a file has to flush it before each reading: see [Change].
package writes

import (
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// Inode identifies a file.
type Inode struct{ Device, Number uint64 }

// InodeOf returns the inode of a file.
func InodeOf(st *unix.Stat_t) Inode { return Inode{uint64(st.Dev), st.Ino} } //nolint:unconvert // not on all platforms

// Change is what has happened to a file. A file whose inode alone has changed has an empty one.
type Change struct {
	// Written has the pages that have changed, except through a memory map.
	Written Pages
	// Direct is set if some of these writes pass the page cache by. They may still be in flight.
	Direct bool
	// Cleared has the pages that become zeros, or are moved. That may not have happened yet.
	Cleared Pages
	// Mapped is set if a program may have written through a memory map.
	Mapped bool
	// Dirtied has the pages that were clean, and may have changed in any way. Until they are flushed, further writes
	// through a map go unnoticed.
	Dirtied Pages
}

// HasData reports whether the file's contents have certainly been written to.
func (c *Change) HasData() bool { return !c.Written.Empty() || !c.Cleared.Empty() }

// A Watcher follows some files. It is safe for concurrent use.
type Watcher struct {
	hub *hub

	mu      sync.Mutex
	follows map[Inode]struct{}
	changes map[Inode]*Change
	lost    uint64 // the hub's count at the last Take
}

// Watch returns a Watcher for files on the file system of a directory. It first tries each kind of change there, and
// fails unless the kernel reports them all.
func Watch(dir *os.File) (*Watcher, error) { return watch(dir, nil) }

// watch is Watch without some programs, as on an older kernel.
func watch(dir *os.File, without []string) (*Watcher, error) {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(dir.Fd()), &fs); err != nil {
		return nil, err
	}
	if fs.Type != unix.EXT4_SUPER_MAGIC || os.Getpagesize() != PageSize {
		return nil, errOtherFileSystem
	}
	w := &Watcher{follows: map[Inode]struct{}{}, changes: map[Inode]*Change{}}
	if err := join(w, without); err != nil {
		return nil, fmt.Errorf("the kernel doesn't report writes: %w", err)
	}
	if err := w.prove(dir); err != nil {
		w.Close()
		return nil, fmt.Errorf("the kernel doesn't report all writes: %w", err)
	}
	return w, nil
}

// SeesInodes reports whether all changes of names, owners, times and attributes are reported, too. That may be just
// before they happen.
func (w *Watcher) SeesInodes() bool { return !w.hub.lacks[seesInodes] }

// Follow reports a file's changes from now on.
func (w *Watcher) Follow(file Inode) {
	w.mu.Lock()
	w.follows[file] = struct{}{}
	w.mu.Unlock()
	w.hub.follow(file)
}

// Forget undoes Follow.
func (w *Watcher) Forget(file Inode) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.follows, file)
}

// Take returns the changes since the last call. complete is false if some are missing.
func (w *Watcher) Take() (changes map[Inode]*Change, complete bool) {
	lost := w.hub.drain(true)
	w.mu.Lock()
	defer w.mu.Unlock()
	changes, complete = w.changes, lost == w.lost
	w.changes, w.lost = map[Inode]*Change{}, lost
	return changes, complete
}

// Close ends the reports. The last Watcher takes the programs out of the kernel.
func (w *Watcher) Close() { leave(w) }

// Kinds of events, as in bpf/hooks.c.
const (
	kindWritten = iota + 2
	kindDirect
	kindDirtied
	_ // a fault
	kindCut
	kindCleared
	whileMapped = 1 << 8
)

func (w *Watcher) note(file Inode, e *hooksEvent) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, ok := w.follows[file]; !ok {
		return
	}
	c := w.changes[file]
	if c == nil {
		c = &Change{Mapped: w.hub.lacks[seesMaps]}
		w.changes[file] = c
	}
	offset, length := int64(min(e.Offset, toTheEnd-1)), int64(min(e.Length, toTheEnd))
	c.Mapped = c.Mapped || e.Kind&whileMapped != 0
	switch e.Kind &^ whileMapped {
	case kindWritten, kindCut:
		c.Written.Add(offset, length)
	case kindDirect:
		c.Written.Add(offset, length)
		c.Direct = true
	case kindDirtied:
		c.Dirtied.Add(offset, length)
	case kindCleared:
		c.Cleared.Add(offset, length)
	}
}
