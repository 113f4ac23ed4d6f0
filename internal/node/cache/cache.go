// Package cache keeps a node's last assignment on disk, for an agent that starts while no manager responds.
package cache

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/node/wake"
)

// Config is what a File needs of its node.
type Config struct {
	DataDir string
	Self    func() identity.Identity
	// Latest returns the newest assignment, and whether the managers have sent it since the agent started.
	Latest func() (a *assignment.Assignment, fresh bool)
	Saved  func(error) // gets the result of each write
	Log    *slog.Logger
}

// File is a node's assignment.json.
type File struct {
	cfg  Config
	path string
	wake chan struct{} // size 1

	writing sync.Mutex // guards the files and the fields below
	encoder assignmentEncoder
	base    *base // nil: this agent hasn't written assignment.json
	split   bool  // the file of changes is newer

	mu  sync.Mutex
	err error // why Load found nothing
}

// New returns the File of a data directory, without reading it.
func New(cfg Config) *File {
	return &File{cfg: cfg, path: Path(cfg.DataDir), wake: make(chan struct{}, 1)}
}

// Path returns the path of assignment.json.
func Path(dataDir string) string { return filepath.Join(dataDir, "assignment.json") }

// Spare returns the node's identity as assignment.json has it.
func Spare(dataDir string) identity.Spare {
	spare := identity.Spare{Path: Path(dataDir)}
	b, err := os.ReadFile(spare.Path)
	if err != nil {
		return spare
	}
	c, err := parseCache(b)
	if err != nil || c.Identity == nil {
		return spare
	}
	id := c.Identity
	if id.NodeID == c.Node && id.Cluster.ID == c.Cluster && id.Format == identity.Format && id.Name != "" {
		spare.Identity = id
	}
	return spare
}

// Load returns the saved assignment, or nil if there is no valid one. nil means unknown, not empty: the node then
// keeps its tasks and network until a manager responds.
func (f *File) Load() *assignment.Assignment {
	var a *assignment.Assignment
	b, err := os.ReadFile(f.path)
	if errors.Is(err, os.ErrNotExist) {
		err = errors.New("the file is missing")
	} else if err == nil {
		self := f.cfg.Self()
		var whole *cachedAssignment
		if whole, err = decodeAssignment(b, self.Cluster.ID, self.NodeID); err == nil {
			a, err = withChanges(whole, ChangesPath(f.cfg.DataDir), self)
		}
	}
	if err != nil {
		f.cfg.Log.Warn("no valid cached assignment: keeping tasks and network unchanged until a manager responds",
			"file", f.path, "error", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
	return a
}

// Fault returns why Load found nothing, until the managers send an assignment.
func (f *File) Fault() error {
	_, fresh := f.cfg.Latest()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil || fresh {
		return nil
	}
	return fmt.Errorf("no valid cached assignment: %s: %w", f.path, f.err)
}

// Save writes the newest assignment now, if there is one.
func (f *File) Save() {
	if a, _ := f.cfg.Latest(); a.Known() {
		f.write(a)
	}
}

func (f *File) write(a *assignment.Assignment) {
	f.writing.Lock()
	defer f.writing.Unlock()
	self := f.cfg.Self()
	put, c, ok := f.base.since(a, self)
	if !ok {
		f.cfg.Saved(f.writeWhole(a, self))
		return
	}
	b, err := f.encoder.encodeWith(a, &self, put, c)
	if err == nil {
		err = durable.WriteFile(ChangesPath(f.cfg.DataDir), b)
	}
	f.split = true
	f.cfg.Saved(err)
}

func (f *File) writeWhole(a *assignment.Assignment, self identity.Identity) error {
	f.base = nil
	b, err := f.encoder.encode(a, &self)
	if err == nil {
		err = durable.WriteFile(f.path, b)
	}
	if err != nil {
		return err
	}
	f.base, f.split = baseOf(b, a, self), false
	if err := os.Remove(ChangesPath(f.cfg.DataDir)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// join has the next write be of assignment.json, and reports whether that file is behind.
func (f *File) join() bool {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.base = nil
	return f.split
}

// Changed tells Run that there is a new assignment.
func (f *File) Changed() { wake.Up(f.wake) }

// saveEvery bounds how often the assignment is written. It is only for the case that the
// agent starts while no manager answers, and what is a moment old is as good then
// as what is new, which the managers tell as soon as they are there.
const saveEvery = 500 * time.Millisecond

const (
	saveShare   = 10 // a pause is so many times as long as the write before it
	savePerNode = 5 * time.Millisecond
	saveLatest  = 5 * time.Second
)

// Run saves each assignment soon after it has come, and the last one when ctx ends.
func (f *File) Run(ctx context.Context) {
	var saved *assignment.Assignment
	save := func() {
		if a, _ := f.cfg.Latest(); a.Known() && a != saved {
			f.write(a)
			saved = a
		}
	}
	defer func() {
		if f.join() {
			saved = nil
		}
		save()
	}()
	if a, fresh := f.cfg.Latest(); !fresh {
		saved = a
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.wake:
		}
		// The file lists all nodes. In a large cluster it waits for the changes that follow.
		if a, _ := f.cfg.Latest(); a.IsLarge() && saved != nil {
			if !sleep.For(ctx, min(time.Duration(len(saved.Nodes))*savePerNode, saveLatest)) {
				return
			}
		}
		began := time.Now()
		save()
		if !sleep.For(ctx, min(max(saveEvery, saveShare*time.Since(began)), saveLatest)) {
			return
		}
	}
}
