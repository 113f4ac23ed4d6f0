package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Disk is the state of the disk that has a machine's data directory.
type Disk string

// The states of a disk. Reads, and writes to an open file, succeed in each of them.
//
//   - Stalled blocks the calls that create, remove, resize or sync a file, until the disk is sound.
//   - ReadOnly fails these calls. statfs doesn't show it, as after an I/O error of ext4 on newer kernels.
//   - Full fails the calls that create or enlarge a file, and statfs shows no free space.
const (
	Sound    Disk = "sound"
	Stalled  Disk = "stalled"
	Full     Disk = "full"
	ReadOnly Disk = "read-only"
)

// HarmDisk changes the state of the machine's disk. The state outlasts PowerOff.
func (m *Machine) HarmDisk(state Disk) error {
	switch state {
	case Sound:
	case Stalled, Full, ReadOnly:
		if err := interceptFileCalls(); err != nil {
			return err
		}
	default:
		return fmt.Errorf("a disk can't be %q: it is stalled, full, read-only or sound", state)
	}
	disks.set(m.DataDir(), state)
	return nil
}

// disks has the harmed disks of all machines in this process.
var disks = &harmedDisks{byDir: map[string]harm{}}

type harmedDisks struct {
	mu    sync.Mutex
	byDir map[string]harm
}

type harm struct {
	dir   string
	state Disk
	over  chan struct{} // closed when the state changes
}

func (d *harmedDisks) set(dir string, state Disk) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old, harmed := d.byDir[dir]; harmed {
		close(old.over)
	}
	delete(d.byDir, dir)
	if state != Sound {
		d.byDir[dir] = harm{dir, state, make(chan struct{})}
	}
}

// of returns the harm to the disk of a path. Its state is empty for a sound disk.
func (d *harmedDisks) of(path string) harm {
	d.mu.Lock()
	defer d.mu.Unlock()
	for dir, h := range d.byDir {
		if path == dir || strings.HasPrefix(path, dir+"/") {
			return h
		}
	}
	return harm{}
}

func (d *harmedDisks) any() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.byDir) > 0
}

// interrupt fails the calls that wait for a stalled disk, until resume. An agent that is to end then can, and has
// written as little as one that was killed.
func (d *harmedDisks) interrupt(dir string) (resume func()) {
	if d.of(dir).state != Stalled {
		return func() {}
	}
	d.set(dir, ReadOnly)
	return func() { d.set(dir, Stalled) }
}

// touch creates and removes a file in a directory, if its disk is harmed.
func (d *harmedDisks) touch(dir string) error {
	if d.of(dir).state == "" {
		return nil
	}
	f, err := os.CreateTemp(dir, "task")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	return f.Close()
}

// answer decides a call about a file. It waits while the file's disk is stalled.
func (d *harmedDisks) answer(c fileCall) verdict {
	for path := c.path(); ; {
		switch h := d.of(path); {
		case h.state == Full && c.kind == asksRoom:
			return c.showFull(filepath.Dir(h.dir))
		case h.state == "", c.kind == asksRoom:
			return proceed
		case h.state == ReadOnly:
			return verdict{errno: unix.EROFS}
		case h.state == Full && c.needsRoom(path):
			return verdict{errno: unix.ENOSPC}
		case h.state == Full:
			return proceed
		default:
			<-h.over
		}
	}
}
