// Package logstore keeps the output of a node's replicas after their files are full, or their tasks are gone.
//
// The store has a directory for each service, named by its ID. A file in it is named TASK@NANOSECONDS, after its task's
// name and its first line, and was last changed with its last line.
package logstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// The defaults of the agent's flags.
const (
	DefaultAge     = 7 * 24 * time.Hour
	DefaultPercent = 5
)

const (
	// collectEvery is how often the full files of running tasks are taken, and pruneEvery how often all are looked at
	// without a new one.
	collectEvery, pruneEvery = 2 * time.Second, time.Minute
	// sparePercent of the disk is more important than old output.
	sparePercent = 10
	// markLife is how long a service without output remembers that some was dropped.
	markLife = 90 * 24 * time.Hour
	block    = 4096 // what a file takes at least
)

// Config is what a Store needs of its node.
type Config struct {
	Dir     string
	TaskDir string // has the runtime's directory of each task, on the file system of Dir
	Age     time.Duration
	Percent float64 // of the file system
	// Tasks returns the replicas that have such a directory.
	Tasks func() []spec.Task
	Log   *slog.Logger
}

// Store is safe for concurrent use.
type Store struct {
	cfg Config

	mu    sync.Mutex // held while files are moved or dropped
	spare int64      // bytes that may come before the next prune
}

// New returns a Store. Only Run drops files.
func New(cfg Config) *Store { return &Store{cfg: cfg} }

// Run takes full files from running tasks, and drops old ones, until ctx ends.
func (s *Store) Run(ctx context.Context) {
	for due := (time.Time{}); sleep.Beat(ctx, collectEvery); {
		for _, t := range s.cfg.Tasks() {
			s.take(t, runtime.OutputSpare)
		}
		s.mu.Lock()
		if s.spare < 0 || time.Now().After(due) {
			if err := s.prune(time.Now()); err != nil {
				s.cfg.Log.Warn("can't drop old output of replicas", "error", err)
			}
			due = time.Now().Add(pruneEvery)
		}
		s.mu.Unlock()
	}
}

// Keep takes all output of a task that is about to be removed.
func (s *Store) Keep(t spec.Task) {
	if t.Service != "" {
		s.take(t, "output.")
	}
}

// take moves a task's files whose names have a prefix into the store.
func (s *Store) take(t spec.Task, prefix string) {
	from, to := filepath.Join(s.cfg.TaskDir, t.ID), filepath.Join(s.cfg.Dir, t.Service)
	all, _ := os.ReadDir(from) // a task may have no directory
	for _, e := range all {
		info, err := e.Info()
		if err != nil || !strings.HasPrefix(e.Name(), prefix) {
			continue
		}
		s.mu.Lock()
		if e.Name() == runtime.OutputDropped {
			err = markDropped(to, info.ModTime())
		} else if info.Size() > 0 {
			s.spare -= max(info.Size(), block)
			err = move(filepath.Join(from, e.Name()), to, t.Name)
		}
		if err != nil {
			s.cfg.Log.Warn("can't keep the output of a replica", "task", t.Name, "error", errors.Join(err, markDropped(to, info.ModTime())))
		}
		s.mu.Unlock()
	}
}

func move(path, dir, task string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.Rename(path, filepath.Join(dir, fmt.Sprintf("%s@%d", filepath.Base(task), firstTime(f))))
}

// firstTime returns the time of a file's first line, or 0.
func firstTime(f *os.File) int64 {
	head := make([]byte, 24)
	n, _ := f.ReadAt(head, 0) // a short file gives an error
	digits, _, _ := bytes.Cut(head[:n], []byte(" "))
	at, _ := strconv.ParseInt(string(digits), 10, 64)
	return at
}

// markDropped notes in a service's directory that a line of that time is no longer kept.
func markDropped(dir string, at time.Time) error {
	path := filepath.Join(dir, runtime.OutputDropped)
	if !at.After(droppedIn(dir)) {
		return nil
	}
	return errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(path, nil, 0o600), os.Chtimes(path, time.Time{}, at))
}

// droppedIn returns the time of the last line that a directory has lost, or the zero time.
func droppedIn(dir string) time.Time {
	if st, err := os.Stat(filepath.Join(dir, runtime.OutputDropped)); err == nil {
		return st.ModTime()
	}
	return time.Time{}
}

// kept is a file of the store.
type kept struct {
	path, task string
	first      int64 // Unix nanoseconds
	info       fs.FileInfo
}

func (k kept) bytes() int64 { return max(k.info.Size(), block) }

// list returns the files of a service's directory, by the time of their last lines.
func list(dir string) (out []kept, err error) {
	all, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range all {
		task, digits, found := strings.Cut(e.Name(), "@")
		first, _ := strconv.ParseInt(digits, 10, 64)
		if info, gone := e.Info(); found && gone == nil {
			out = append(out, kept{filepath.Join(dir, e.Name()), task, first, info})
		}
	}
	slices.SortFunc(out, func(a, b kept) int { return a.info.ModTime().Compare(b.info.ModTime()) })
	return out, err
}

// share is the output of one service.
type share struct {
	files []kept
	bytes int64
}

// drop removes the oldest file, and returns its size.
func (sh *share) drop() (int64, error) {
	k := sh.files[0]
	sh.files, sh.bytes = sh.files[1:], sh.bytes-k.bytes()
	return k.bytes(), errors.Join(os.Remove(k.path), markDropped(filepath.Dir(k.path), k.info.ModTime()))
}

// prune drops what is too old. While the rest takes too much, the service with the most loses its oldest file.
func (s *Store) prune(now time.Time) error {
	dirs, err := os.ReadDir(s.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs, total := []error{err}, int64(0)
	var shares []*share
	for _, e := range dirs {
		dir := filepath.Join(s.cfg.Dir, e.Name())
		files, err := list(dir)
		if len(files) == 0 && err == nil && now.Sub(droppedIn(dir)) > markLife {
			err = os.RemoveAll(dir)
		}
		sh := &share{files: files}
		for _, k := range files {
			sh.bytes += k.bytes()
		}
		for len(sh.files) > 0 && now.Sub(sh.files[0].info.ModTime()) > s.cfg.Age {
			_, failed := sh.drop()
			err = cmp.Or(err, failed)
		}
		errs, shares, total = append(errs, err), append(shares, sh), total+sh.bytes
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(s.cfg.Dir, &disk); err != nil {
		return err
	}
	size, free := float64(disk.Blocks)*float64(disk.Bsize), float64(disk.Bavail)*float64(disk.Bsize)
	// A disk that is nearly full leaves it a tenth of its share, because people then need the output most.
	allowed := size * s.cfg.Percent / 100
	limit := int64(max(min(allowed, float64(total)+free-size*sparePercent/100), allowed/10))
	for total > limit {
		freed, err := slices.MaxFunc(shares, func(a, b *share) int { return cmp.Compare(a.bytes, b.bytes) }).drop()
		total, errs[0] = total-freed, cmp.Or(errs[0], err)
	}
	s.spare = limit - total
	return errors.Join(errs...)
}
