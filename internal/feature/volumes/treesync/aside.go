package treesync

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"strconv"

	"golang.org/x/sys/unix"
)

// A round that follows puts the names that it removes aside, and gives their files new names from there. So a rename
// sends no data. Each number is used once, and a repeated round leaves what is aside already.
const asideSuffix = ".aside"

// maxUnsynced is how many files a round flushes one by one. With more, it flushes the whole file system.
const maxUnsynced = 128

// openAside returns the directory of what is aside, and whether it has a number.
func (r *round) openAside(number string) (dir *os.File, has bool, err error) {
	if r.aside == nil {
		if err := os.Mkdir(r.Dir+asideSuffix, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, false, err
		}
		r.aside, err = os.OpenRoot(r.Dir + asideSuffix)
		if err != nil {
			return nil, false, err
		}
	}
	if dir, err = r.aside.Open("."); err != nil {
		return nil, false, err
	}
	_, missing := lstat(dir, number)
	return dir, missing == nil, nil
}

func (r *round) putAside(dir *os.File, e entry) error {
	number := strconv.FormatInt(e.Index, 10)
	aside, has, err := r.openAside(number)
	if err != nil {
		return err
	}
	defer aside.Close()
	if has {
		return nil
	}
	return unix.Renameat(int(dir.Fd()), e.Name, int(aside.Fd()), number)
}

func (r *round) linkFromAside(dir *os.File, in *folder, e entry) error {
	number := strconv.FormatInt(e.Index, 10)
	aside, has, err := r.openAside(number)
	if err != nil {
		return err
	}
	defer aside.Close()
	if !has {
		root := r.root
		if e.Aside {
			root = r.aside
		}
		from, err := root.OpenFile(path.Dir(e.Target), unix.O_DIRECTORY, 0)
		if err != nil {
			return err
		}
		err = unix.Linkat(int(from.Fd()), path.Base(e.Target), int(aside.Fd()), number, 0)
		if err := errors.Join(err, from.Close()); err != nil {
			return err
		}
	}
	if err := remove(dir, in, e.Name); err != nil {
		return err
	}
	return unix.Linkat(int(aside.Fd()), number, int(dir.Fd()), e.Name, 0)
}

// syncLater has sync flush a file or a directory.
func (r *round) syncLater(f *os.File) {
	if len(r.unsynced) > maxUnsynced {
		return
	}
	kept, _ := os.Open(descriptor(f)) // without it, sync flushes all
	r.unsynced = append(r.unsynced, kept)
}

// sync writes what the round has changed to the disk. Other programs may have much to write on the same file system.
func (r *round) sync(dir *os.File) error {
	if len(r.unsynced) > maxUnsynced || r.tree != nil {
		return unix.Syncfs(int(dir.Fd()))
	}
	for _, f := range r.unsynced {
		if f == nil {
			return unix.Syncfs(int(dir.Fd()))
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return nil
}

func (r *round) close() {
	for _, f := range r.unsynced {
		_ = f.Close()
	}
	if r.aside != nil {
		_ = r.aside.Close()
	}
	_ = r.root.Close()
}
