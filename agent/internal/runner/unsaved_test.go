package runner

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/agent/internal/ownnet"
	"github.com/shoalnet/shoal/spec"
)

// refusingDir returns a directory that can't be created until mend is called.
func refusingDir(t *testing.T) (dir string, mend func()) {
	obstacle := filepath.Join(t.TempDir(), "disk")
	if err := os.WriteFile(obstacle, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(obstacle, "dir"), func() {
		if err := os.Remove(obstacle); err != nil {
			t.Fatal(err)
		}
	}
}

// retryFiles runs the agent's loop that writes files again.
func (b *bench) retryFiles() {
	var wg sync.WaitGroup
	b.t.Cleanup(wg.Wait)
	wg.Go(func() { b.cfg.Files.Retry(b.t.Context(), func() {}) })
}

func (b *bench) until(what string, ok func() bool) {
	b.t.Helper()
	for end := time.Now().Add(10 * time.Second); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func withConfig() spec.Task {
	task := replica(nil)
	task.Spec.Configs = []spec.BlobRef{{ID: "config1", Name: "site"}}
	return task
}

func netAdmin() spec.Task {
	return newTask("t1", func(t *spec.Task) { t.Spec.CapAdd = []string{"NET_ADMIN"} })
}

func TestConfigIsWrittenAgain(t *testing.T) {
	t.Parallel()
	dir, mend := refusingDir(t)
	b := newBench(t)
	b.blobs.dir = dir
	b.retryFiles()
	b.give(true, withConfig())
	b.await("start t1")
	b.until("the failure is known", func() bool { return b.cfg.Files.Err() != nil })
	mend()
	b.until("the config is saved", func() bool { return b.cfg.Files.Err() == nil })

	booted(t, withConfig(), withConfig(), dir).await("start t1")
}

func TestOwnerIsWrittenAgain(t *testing.T) {
	t.Parallel()
	dir, mend := refusingDir(t)
	b := newBench(t)
	b.cfg.Owners = ownnet.Records(dir)
	b.retryFiles()
	b.give(true, netAdmin())
	b.await("t1: running")
	mend()
	b.until("the record is saved", func() bool {
		_, owns := b.cfg.Owners.Get("t1", 0)
		return owns
	})
}

func TestFilesOfRemovedTaskAreGivenUp(t *testing.T) {
	t.Parallel()
	for name, task := range map[string]spec.Task{"config": withConfig(), "record": netAdmin()} {
		dir, _ := refusingDir(t)
		b := newBench(t)
		b.blobs.dir, b.cfg.Owners = dir, ownnet.Records(dir)
		b.give(true, task)
		b.until("the "+name+" has failed", func() bool { return b.cfg.Files.Err() != nil })
		b.give(true)
		b.until("the "+name+" is given up", func() bool { return b.cfg.Files.Err() == nil })
	}
}

func TestHostsFileIsWrittenAgain(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.give(true, connected(1, 0))
	b.await("t1: running")
	b.fail("hosts", errors.New("no space left on device"))
	b.give(true, connected(2, 2))
	b.await("t1: running wired 2")
	// Events also make the runner write the file. Four failures outlast those of the change.
	b.until("the write has failed again", func() bool { return b.hostsRefused.Load() >= 4 })
	b.fail("hosts", nil)
	b.until("the file has the task's addresses", func() bool { return b.hostsFile("t1") == "t1 [10.0.0.5]" })
}
