// Package restic runs the program restic, which keeps backups in a repository.
//
// A backup is one file: /VOLUME.tar, as 'shoal volume export' writes it, or /managers.snap. It has the tag "complete", and
// its host names the cluster. So restic's own commands can restore it.
package restic

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/spec"
)

const (
	tag = "complete"
	// A request may fail for so long. restic itself would repeat it for a quarter of an hour.
	briefPatience, longPatience = 2 * time.Second, 30 * time.Second
	// stalledAfter bounds a step without progress.
	stalledAfter = 20 * time.Minute
	lockTimeout  = 45 * time.Second
	pruneTimeout = 6 * time.Hour
	// stopWait is how long restic gets to remove its lock.
	stopWait = 5 * time.Second
)

// Errors that callers tell apart.
var (
	ErrMissing  = errors.New("restic is not installed: install it, for instance with 'apt-get install restic'")
	ErrNoBackup = errors.New("the repository has no backup")
)

// Repository is one of restic, as a cluster uses it.
type Repository struct {
	Address string
	Secret  []byte
	Cluster string // ID
	// CacheDir is where restic keeps the repository's index; empty: nowhere.
	CacheDir string
}

// Backup is a snapshot of restic.
type Backup struct {
	ID      string    `json:"id"`
	Time    time.Time `json:"time"`
	Host    string    `json:"hostname"`
	Foreign bool      `json:"-"` // another cluster has made it
}

func (r Repository) host() string { return "shoal-" + r.Cluster }

// Path returns the file's name in the backups of a volume. An empty volume stands for the managers' state.
func Path(volume string) string {
	if volume == "" {
		return "/managers.snap"
	}
	return "/" + volume + ".tar"
}

// run runs restic until it ends, or ctx does.
func (r Repository) run(ctx context.Context, in *os.File, out io.Writer, args ...string) error {
	program, err := exec.LookPath("restic")
	if err != nil {
		return ErrMissing
	}
	env, err := environment(r.Address, r.Secret)
	if err != nil {
		return err
	}
	options := []string{"--no-cache"}
	if r.CacheDir != "" {
		options[0] = "--cache-dir=" + r.CacheDir
	}
	if strings.HasPrefix(r.Address, "s3:") { // or its library repeats a request for minutes, and restic says nothing
		options = append(options, "--option=s3.retries=1")
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	said := output{patience: briefPatience, giveUp: cancel}
	if slices.Contains([]string{"backup", "forget", "dump"}, args[0]) {
		said.patience = longPatience
	}
	cmd := exec.CommandContext(ctx, program, append(options, args...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr, cmd.Dir = env, out, &said, "/"
	if in != nil {
		cmd.Stdin = in
	}
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, stopWait
	cmd.SysProcAttr = endsWithThread() // or restic would take the agent's death for the end of its input
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err = cmd.Run()
	switch why := context.Cause(ctx); {
	case err == nil:
		return nil
	case said.best == "":
		return fmt.Errorf("restic %s: %w", args[0], cmp.Or(why, err))
	case why != nil && !errors.Is(why, errFailing):
		return fmt.Errorf("%w; restic said: %s", why, said.best)
	}
	return fmt.Errorf("restic said: %s", said.best)
}

// ID returns the repository's ID, which proves that the node can open it.
func (r Repository) ID(ctx context.Context) (string, error) {
	var config struct {
		ID string `json:"id"`
	}
	err := r.read(ctx, &config, "cat", "config")
	return config.ID, err
}

// read runs a command that only reads, and decodes its output.
func (r Repository) read(ctx context.Context, into any, args ...string) error {
	var out bytes.Buffer
	if err := r.run(ctx, nil, &out, append(args, "--no-lock", "--json")...); err != nil {
		return err
	}
	if err := json.Unmarshal(out.Bytes(), into); err != nil {
		return fmt.Errorf("read the output of restic %s: %w", args[0], err)
	}
	return nil
}

// Create is ID, and creates the repository if there is none.
func (r Repository) Create(ctx context.Context) (string, error) {
	id, err := r.ID(ctx)
	if err == nil || ctx.Err() != nil || r.run(ctx, nil, io.Discard, "init") != nil { // it never replaces a repository
		return id, err
	}
	return r.ID(ctx)
}

// List returns the backups of a volume, the oldest first.
func (r Repository) List(ctx context.Context, volume string) (all []Backup, err error) {
	err = r.read(ctx, &all, "snapshots", "--tag="+tag, "--path="+Path(volume))
	for i := range all {
		all[i].Foreign = all[i].Host != r.host()
	}
	slices.SortStableFunc(all, func(a, b Backup) int { return a.Time.Compare(b.Time) })
	return all, err
}

// Find returns the backup whose ID begins with a text. Without one it returns the newest, of this cluster if it has any.
func (r Repository) Find(ctx context.Context, volume, id string) (Backup, error) {
	all, err := r.List(ctx, volume)
	if err != nil {
		return Backup{}, err
	}
	onlyOwn := id == "" && slices.ContainsFunc(all, func(b Backup) bool { return !b.Foreign })
	all = slices.DeleteFunc(all, func(b Backup) bool { return !strings.HasPrefix(b.ID, id) || onlyOwn && b.Foreign })
	switch {
	case len(all) == 0:
		return Backup{}, fmt.Errorf("%w %sof %s", ErrNoBackup, strings.TrimLeft(id+" ", " "), spec.BackupSubject(volume))
	case len(all) > 1 && id != "":
		return Backup{}, fmt.Errorf("the IDs of %d backups begin with %s: give more of it", len(all), id)
	}
	return all[len(all)-1], nil
}

var errStalled = fmt.Errorf("the backup has made no progress for %s", stalledAfter)

// watched is a pipe to or from restic. It ends a context when restic has made it wait for too long.
type watched struct {
	io.Writer
	timer *time.Timer
	input bool // restic reads it, and so may be the one that waits
}

func watch(ctx context.Context, w io.Writer, input bool) (context.Context, context.CancelCauseFunc, watched) {
	ctx, cancel := context.WithCancelCause(ctx)
	p := watched{w, time.AfterFunc(stalledAfter, func() { cancel(errStalled) }), input}
	p.wait(!input)
	context.AfterFunc(ctx, func() { p.wait(false) })
	return ctx, cancel, p
}

// wait says whether it is restic's turn.
func (p watched) wait(waits bool) {
	if waits {
		p.timer.Reset(stalledAfter)
	} else {
		p.timer.Stop()
	}
}

func (p watched) Write(b []byte) (int, error) {
	p.wait(p.input)
	defer p.wait(!p.input)
	return p.Writer.Write(b)
}

// tryLock fails unless the repository can be written to. It removes the locks that a restic has left which was killed.
func (r Repository) tryLock(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, lockTimeout, errors.New("the repository takes no new file: see whether it is full"))
	defer cancel()
	if err := r.run(ctx, nil, io.Discard, "unlock"); err != nil {
		return err
	}
	return r.run(ctx, nil, io.Discard, "cat", "config")
}

// Save saves what write writes as a backup of a volume. If write fails, there is no backup.
func (r Repository) Save(ctx context.Context, volume string, write func(context.Context, io.Writer) error) (Backup, error) {
	if err := r.tryLock(ctx); err != nil { // before any writer is paused
		return Backup{}, err
	}
	in, feed, err := os.Pipe()
	if err != nil {
		return Backup{}, err
	}
	defer feed.Close()
	ctx, cancel, fed := watch(ctx, feed, true)
	defer cancel(nil)
	backup, failed := Backup{Time: time.Now()}, make(chan error, 1)
	go func() { // ends when restic has
		err := write(ctx, fed)
		failed <- err
		if err == nil {
			fed.wait(true)
			_ = feed.Close() // only now may restic see the end
		} else if !errors.Is(err, syscall.EPIPE) {
			cancel(err)
		}
	}()
	var out bytes.Buffer
	err = r.run(ctx, in, &out, "backup", "--json", "--quiet", "--host="+r.host(), "--tag="+tag, "--stdin", "--stdin-filename="+Path(volume))
	cause := context.Cause(ctx)
	_ = in.Close()
	cancel(nil)
	if unwritten := <-failed; unwritten != nil && (err == nil || errors.Is(cause, unwritten)) {
		return backup, unwritten
	}
	for line := range bytes.Lines(out.Bytes()) {
		var summary struct {
			ID string `json:"snapshot_id"`
		}
		if json.Unmarshal(line, &summary) == nil && summary.ID != "" {
			backup.ID = summary.ID
		}
	}
	return backup, err
}

// Forget removes this cluster's backups of a volume that are too old.
func (r Repository) Forget(ctx context.Context, volume, keep string) error {
	counts, err := spec.ParseKeep(keep)
	if err != nil {
		return err
	}
	args := []string{"forget", "--quiet", "--prune", "--host=" + r.host(), "--tag=" + tag, "--path=" + Path(volume)}
	for _, period := range slices.Sorted(maps.Keys(counts)) {
		args = append(args, "--keep-"+period+"="+strconv.Itoa(counts[period]))
	}
	ctx, cancel := context.WithTimeout(ctx, pruneTimeout)
	defer cancel()
	return r.run(ctx, nil, io.Discard, args...)
}

// Restore gives read the file of a backup. Its reader ends with an error unless restic has read all of it.
func (r Repository) Restore(ctx context.Context, volume, id string, read func(io.Reader) error) error {
	file, out := io.Pipe()
	ctx, cancel, dump := watch(ctx, out, false)
	defer cancel(nil)
	var failed error
	ended := make(chan struct{})
	go func() { // ends with ctx
		failed = r.run(ctx, nil, dump, "dump", "--no-lock", id, Path(volume))
		close(ended)
		_ = out.CloseWithError(failed)
	}()
	err := read(file)
	select {
	case <-ended:
		if err != nil {
			return cmp.Or(failed, err)
		}
	default:
		cancel(nil)
		_ = file.Close()
		<-ended
	}
	return err
}
