package standby

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/feature/volumes/treesync"
	"github.com/shoalnet/shoal/internal/kernel/inodeflags"
	"github.com/shoalnet/shoal/internal/runtime/volume"
)

// The files of a standby's directory, beside those of its volumes.
const (
	recordFile = ".copy.json"
	// journalDir has a file for each saved round, named NUMBER-VOLUME. One that was applied gets appliedPrefix.
	journalDir    = ".journal"
	appliedPrefix = "applied"
)

// record says what the copy is, once the journal's rounds up to Committed are applied.
type record struct {
	Taken time.Time `json:"taken,omitzero"` // by this node's clock; zero: the copy is of no moment
	// SourceTaken is the last moment by the source's clock, in Unix nanoseconds. Renewed is that of the standby then.
	SourceTaken int64               `json:"source_taken,omitempty"`
	Renewed     uint64              `json:"renewed,omitempty"`
	Refused     string              `json:"refused,omitempty"`
	Volumes     map[string]contents `json:"volumes,omitempty"`
	// Locks has those that the volumes still lack. Their keys are paths, which needn't be UTF-8, in Go's quotes.
	Locks     map[string]treesync.Locks `json:"locks,omitempty"`
	Committed int64                     `json:"committed,omitempty"`
	// Era is the managers' when they last listed the standby.
	Era string `json:"era,omitempty"`
	// Move is the ID of the move that is making the copy a volume.
	Move string `json:"move,omitempty"`
}

type contents struct {
	Files  int64             `json:"files"`
	Bytes  int64             `json:"bytes"`
	Labels map[string]string `json:"labels,omitempty"`
}

// disk is a standby on its node's disk. It is not safe for concurrent use.
type disk struct {
	record
	dir       string
	receivers map[string]*treesync.Receiver // by volume
	last      int64                         // the number of the journal's last round
	unapplied int64                         // its bytes
	differs   bool                          // a check has found a difference
}

// openDisk reads a standby, which may not exist yet. Without volumes, it takes those of the record.
func openDisk(dir string, volumes []string) (*disk, error) {
	d := &disk{dir: dir, receivers: map[string]*treesync.Receiver{}}
	text, err := os.ReadFile(filepath.Join(dir, recordFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if json.Unmarshal(text, &d.record) != nil {
		d.record = record{}
	}
	if volumes == nil {
		volumes = slices.Collect(maps.Keys(d.Volumes))
	}
	for _, name := range volumes {
		d.receivers[name] = &treesync.Receiver{Dir: volume.StandbyFiles(dir, name)}
	}
	return d, nil
}

func (d *disk) complete() bool { return !d.Taken.IsZero() }

// save replaces the record.
func (d *disk) save(next record) error {
	text, err := json.Marshal(next)
	if err == nil {
		err = durable.WriteFile(filepath.Join(d.dir, recordFile), text)
	}
	if err == nil {
		d.record = next
	}
	return err
}

// restore undoes what a crash or a move that has failed has left. After it, the source has to compare.
func (d *disk) restore(ctx context.Context) error {
	if err := errors.Join(os.MkdirAll(filepath.Dir(d.dir), 0o711), os.MkdirAll(d.journal(""), 0o700)); err != nil {
		return err
	}
	rounds, err := os.ReadDir(d.journal(""))
	if err != nil {
		return err
	}
	next, locked := d.record, d.Move != "" || len(rounds) > 0
	for name, r := range d.receivers {
		_, err := os.Lstat(r.Dir)
		if errors.Is(err, fs.ErrNotExist) {
			next.Taken, d.receivers[name] = time.Time{}, &treesync.Receiver{Dir: r.Dir}
		} else if locked {
			if err := inodeflags.Unlock(r.Dir); err != nil {
				return err
			}
		}
	}
	next.Move = ""
	if d.Move != "" || d.complete() && next.Taken.IsZero() {
		if err := d.save(next); err != nil {
			return err
		}
	}
	for _, r := range d.receivers {
		if err := os.MkdirAll(r.Dir, 0o700); err != nil {
			return err
		}
	}
	return cmp.Or(d.apply(ctx), d.dropJournal())
}

func (d *disk) journal(name string) string { return filepath.Join(d.dir, journalDir, name) }

// dropJournal removes the rounds that haven't led to a moment.
func (d *disk) dropJournal() error {
	all, err := os.ReadDir(d.journal(""))
	for _, e := range all {
		if number, _, _ := parseRound(e.Name()); number > d.Committed {
			err = errors.Join(err, os.Remove(d.journal(e.Name())))
		}
	}
	d.last, d.unapplied = d.Committed, 0
	return err
}

func parseRound(file string) (number int64, volume string, applied bool) {
	first, volume, _ := strings.Cut(file, "-")
	number, _ = strconv.ParseInt(first, 10, 64)
	return number, volume, first == appliedPrefix
}

// saveRound adds a round to the journal. still is called after it, and reports whether it has no change.
func (d *disk) saveRound(name string, in io.Reader, still func() bool) error {
	path := d.journal(fmt.Sprintf("%016d-%s", d.last+1, name))
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return &treesync.DiskError{Err: err}
	}
	defer f.Close()
	size, err := io.Copy(writerFunc(func(b []byte) error {
		err := treesync.HasRoom(d.dir, int64(len(b)))
		if err == nil {
			_, err = f.Write(b)
		}
		return stored(err)
	}), in)
	if err != nil {
		return err
	}
	if still() {
		return stored(os.Remove(path))
	}
	d.last, d.unapplied = d.last+1, d.unapplied+size
	return stored(f.Sync())
}

// stored marks an error as one of this node's disk.
func stored(err error) error {
	if err == nil {
		return nil
	}
	return &treesync.DiskError{Err: err}
}

func bytesOf(volumes map[string]contents) (total int64) {
	for _, c := range volumes {
		total += c.Bytes
	}
	return total
}

// commit makes the journal's rounds a part of the copy, which is then as next says.
func (d *disk) commit(next record) error {
	if !d.complete() { // its rounds went straight into the copy
		next.Locks = map[string]treesync.Locks{}
		for name, r := range d.receivers {
			next.Locks[name] = quoted(r.Locks())
		}
	} else if d.unapplied > 0 {
		// A round that is half applied would leave no copy at all.
		growth := max(bytesOf(next.Volumes)-bytesOf(d.Volumes), 0)
		if err := cmp.Or(treesync.HasRoom(d.dir, d.unapplied+growth), durable.SyncDir(d.journal(""))); err != nil {
			return err
		}
	}
	next.Committed, d.unapplied = d.last, 0
	return d.save(next)
}

// apply applies the committed rounds. If the copy turns out to be damaged, it is no longer complete.
func (d *disk) apply(ctx context.Context) error {
	all, err := os.ReadDir(d.journal(""))
	if err != nil {
		return err
	}
	// What an applied round has put aside goes first.
	slices.SortStableFunc(all, func(a, b fs.DirEntry) int {
		x, _, _ := parseRound(a.Name())
		y, _, _ := parseRound(b.Name())
		return cmp.Compare(x, y)
	})
	for _, e := range all {
		number, name, applied := parseRound(e.Name())
		if number > d.Committed || d.receivers[name] == nil {
			continue
		}
		done := d.journal(appliedPrefix + "-" + name)
		if !applied {
			if err := d.replay(ctx, e.Name(), name); err != nil {
				return err
			}
			if err := cmp.Or(os.Rename(d.journal(e.Name()), done), durable.SyncDir(d.journal(""))); err != nil {
				return err
			}
		}
		if err := d.receivers[name].Settle(); err != nil {
			return err
		}
		if err := os.Remove(done); err != nil {
			return err
		}
	}
	return nil
}

func (d *disk) replay(ctx context.Context, file, name string) error {
	if !d.complete() {
		return nil
	}
	f, err := os.Open(d.journal(file))
	if err != nil {
		return err
	}
	defer f.Close()
	r, next := d.receivers[name], d.record
	differs, err := r.Replay(ctx, f)
	d.differs = d.differs || differs
	switch locks := quoted(r.Locks()); {
	case isDamage(err):
		next.Taken, d.differs = time.Time{}, true
		return cmp.Or(d.save(next), fmt.Errorf("its copy is damaged, and is made again: %w", err))
	case err != nil || maps.Equal(locks, d.Locks[name]):
		return err
	default:
		next.Locks = map[string]treesync.Locks{}
		maps.Copy(next.Locks, d.Locks)
		next.Locks[name] = locks
		return d.save(next)
	}
}

// isDamage reports whether a round has failed for a reason that doesn't pass.
func isDamage(err error) bool {
	passing := []error{context.Canceled, context.DeadlineExceeded, unix.ENOSPC, unix.EDQUOT, unix.EIO, unix.EROFS, unix.EMFILE, unix.ENFILE, unix.ENOMEM}
	return err != nil && !slices.ContainsFunc(passing, func(e error) bool { return errors.Is(err, e) })
}

func quoted(locks treesync.Locks) treesync.Locks {
	out := treesync.Locks{}
	for path, flags := range locks {
		out[strconv.Quote(path)] = flags
	}
	return out
}

// lock gives a volume's files their locks.
func (d *disk) lock(name string) error {
	locks := treesync.Locks{}
	for text, flags := range d.Locks[name] {
		if path, err := strconv.Unquote(text); err == nil {
			locks[path] = flags
		}
	}
	return locks.Set(d.receivers[name].Dir)
}
