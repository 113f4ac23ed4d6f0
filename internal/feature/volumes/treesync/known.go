package treesync

import (
	"os"
	"path"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/inodeflags"
	"github.com/shoalnet/shoal/internal/kernel/writes"
)

// known is the tree as the receiver has it, with what may have changed since.
type known struct {
	root    *node
	objects map[inode]*object
	sums    *pageSums

	watcher *writes.Watcher // nil: each round looks at all files
	device  uint64          // that the watcher has tried
	mixed   bool            // some files are on another one
	// hot has the objects that the next round looks at, and when they last changed. A report may come just before its
	// change, so they stay for SettleTime.
	hot map[*object]time.Time

	round   int
	removed []*node // in this round; the receiver still has them aside
	numbers int64   // counts what it has aside
}

// node is one name of an object.
type node struct {
	*object
	parent *node
	name   string
	aside  bool // it was removed, and name is its number

	children map[string]*node
	due      map[string]bool // the children that this round looks at
	stale    bool            // this round looks at it
}

// object is an inode of any type.
type object struct {
	id    inode
	kind  uint32
	names []*node
	made  int    // the round that first sent it
	what  string // that a symbolic link or a device stands for

	stamp   stamp
	settled bool // any later change gives it another stamp, unless a program had it open
	closed  bool // none had
	metaSum uint64
	locks   inodeflags.Flags
	born    int64 // Unix nanoseconds; 0: not known
	bytes   int64

	sums map[int64]uint32 // see pageSums
	*pending
	doubted bool // changes of it may have gone unreported
	mapped  bool
	// unflushed has the pages that a program can change through a map without a report; nil: any.
	unflushed *writes.Pages
}

// pending is what has to be read of a regular file.
type pending struct {
	dirty   writes.Pages
	cleared writes.Pages // read in each round until the writers have stood still
	check   writes.Pages // compared with the copy
	direct  bool
}

func (o *object) pend() *pending {
	if o.pending == nil {
		o.pending = &pending{}
	}
	return o.pending
}

// tracks reports whether the kernel tells of the writes to an object.
func (k *known) tracks(o *object) bool { return k.watcher != nil && o.id.Device == k.device }

// seesAll reports whether an object that isn't hot is as it was.
func (k *known) seesAll() bool { return k.watcher != nil && k.watcher.SeesInodes() && !k.mixed }

// find returns the object of a file, or nil. An inode's number can pass to a file of another type.
func (k *known) find(st *unix.Stat_t, what string) *object {
	if o := k.objects[inodeOf(st)]; o != nil && o.kind == st.Mode&unix.S_IFMT && o.what == what {
		return o
	}
	return nil
}

// create returns a new object. Its caller reads the file's state again, because only later changes are reported.
func (k *known) create(st *unix.Stat_t, what string) *object {
	o := &object{id: inodeOf(st), kind: st.Mode & unix.S_IFMT, made: k.round, what: what}
	if old := k.objects[o.id]; old != nil {
		k.warmParents(old)
	}
	k.objects[o.id] = o
	if k.tracks(o) {
		k.watcher.Follow(o.id)
	} else {
		k.mixed = true
	}
	return o
}

// name gives an object a name in a directory, or makes it the root.
func (k *known) name(o *object, in *node, name string) *node {
	n := &node{object: o, parent: in, name: name}
	o.names = append(o.names, n)
	if in == nil {
		k.root = n
		return n
	}
	if in.children == nil {
		in.children = map[string]*node{}
	}
	in.children[name] = n
	return n
}

// number returns a new name for something that the receiver puts aside.
func (k *known) number() int64 {
	k.numbers++
	return k.numbers
}

// remove takes a name out of its directory, and returns its number. Files below it can get new names until the
// round's end.
func (k *known) remove(n *node) int64 {
	number := k.number()
	delete(n.parent.children, n.name)
	n.parent, n.name, n.aside = nil, strconv.FormatInt(number, 10), true
	k.removed = append(k.removed, n)
	return number
}

// path returns where the receiver has a name: in the copy, or aside.
func (n *node) path() (_ string, aside bool) {
	var names []string
	for ; n.parent != nil; n = n.parent {
		names = append(names, n.name)
	}
	names = append(names, n.name)
	slices.Reverse(names)
	return path.Join(names...), n.aside
}

func (k *known) forget(n *node) {
	for _, child := range n.children {
		k.forget(child)
	}
	o := n.object
	o.names = slices.DeleteFunc(o.names, func(other *node) bool { return other == n })
	if len(o.names) == 0 {
		k.discard(o)
	}
}

// discard forgets an object without names.
func (k *known) discard(o *object) {
	k.sums.forget(o, 0, toTheEnd)
	delete(k.hot, o)
	if k.objects[o.id] != o {
		return
	}
	delete(k.objects, o.id)
	if k.tracks(o) {
		k.watcher.Forget(o.id)
	}
}

// warm has the next rounds look at an object.
func (k *known) warm(o *object) { k.hot[o] = time.Now() }

func (k *known) warmParents(o *object) {
	for _, n := range o.names {
		if n.parent != nil {
			k.warm(n.parent.object)
		}
	}
}

// hear takes the kernel's reports. It returns whether a file was written to.
func (k *known) hear() (written bool) {
	if k.watcher == nil {
		return false
	}
	changes, complete := k.watcher.Take()
	if !complete {
		for _, o := range k.objects {
			o.doubted, o.unflushed = true, nil
			k.warm(o)
		}
	}
	for id, c := range changes {
		if o := k.objects[id]; o != nil {
			k.warm(o)
			o.hear(c)
			written = written || c.HasData()
		}
	}
	return written
}

func (o *object) hear(c *writes.Change) {
	if o.kind != unix.S_IFREG {
		return
	}
	if c.HasData() {
		p := o.pend()
		p.dirty.AddAll(&c.Written)
		p.cleared.AddAll(&c.Cleared)
		p.direct = p.direct || c.Direct
	}
	o.mapped = o.mapped || c.Mapped
	if o.unflushed != nil {
		o.unflushed.AddAll(&c.Dirtied)
	}
}

// begin marks the names that a round has to look at, and the way to them.
func (k *known) begin() {
	k.round++
	k.hear()
	for o := range k.hot {
		for _, n := range o.names {
			for n.stale = true; n.parent != nil && !n.parent.due[n.name]; n = n.parent {
				if n.parent.due == nil {
					n.parent.due = map[string]bool{}
				}
				n.parent.due[n.name] = true
			}
		}
	}
}

// end completes a round that began at a time.
func (k *known) end(began time.Time) {
	for _, n := range k.removed {
		k.forget(n)
	}
	k.removed, k.numbers = nil, 0
	for o, changed := range k.hot {
		for _, n := range o.names { // the round may not have got there
			for n.stale = false; n.parent != nil; n = n.parent {
				n.parent.due = nil
			}
		}
		unread := o.pending != nil || o.hasUnflushed()
		if !unread && began.Sub(changed) > SettleTime {
			delete(k.hot, o)
		}
	}
}

// hasUnflushed reports whether a program can change the file without a report.
func (o *object) hasUnflushed() bool { return o.mapped && (o.unflushed == nil || !o.unflushed.Empty()) }

// locks returns the flags that the copy's files get when it is complete, by their paths.
func (k *known) locks(of map[*object]bool) Locks {
	out := Locks{}
	for o := range of {
		if o.locks == 0 || len(o.names) == 0 {
			delete(of, o)
		}
		for _, n := range o.names {
			if path, aside := n.path(); !aside && o.locks != 0 {
				out[path] = o.locks
			}
		}
	}
	return out
}

// birthOf returns when a name in a directory was created, in Unix nanoseconds, or 0. Without a name it is about f itself.
func birthOf(f *os.File, name string) int64 {
	var st unix.Statx_t
	if unix.Statx(int(f.Fd()), name, unix.AT_EMPTY_PATH|unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME, &st) != nil || st.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)).UnixNano()
}
