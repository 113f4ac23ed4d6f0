package diskwatch

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

// run returns a running Watch whose probe is do.
func run(t *testing.T, do func(write bool) error) *Watch {
	w := New("/data", "")
	w.probe = do
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	go w.Run(ctx)
	return w
}

func TestStallOfAnIdleDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		thaw := make(chan struct{})
		w := run(t, func(bool) error { <-thaw; return nil })
		began := time.Now()
		<-w.Stalled()
		if f, took := w.Fault(), time.Since(began); f != (Fault{Stalls, "the disk of /data stalls"}) || took < patience || took > patience+probeEvery+step {
			t.Errorf("%+v after %s", f, took)
		}
		if w.Check(t.Context()) {
			t.Error("Check has an answer")
		}
		changed := w.Changed()
		close(thaw)
		<-changed
		if !w.Check(t.Context()) || w.Fault().Err() != nil {
			t.Errorf("after the return: %+v", w.Fault())
		}
	})
}

// TestSlowDisk: a disk that gets slower stays in use, while one long outage buys the next one no time.
func TestSlowDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w := New("/data", "")
		stalls := func(d time.Duration) (stalled bool) {
			_ = w.Do(func() error {
				time.Sleep(d)
				stalled = w.Fault().State == Stalls
				return nil
			})
			return stalled
		}
		for _, outage := range []time.Duration{time.Minute, time.Minute, 6 * time.Second} {
			if !stalls(outage) {
				t.Error("outages count as the pace of a slow disk")
			}
		}
		time.Sleep(time.Minute)
		for _, seconds := range []time.Duration{4, 4, 7, 10, 11} {
			if stalls(seconds * time.Second) {
				t.Errorf("a slow disk stalls at %d s", seconds)
			}
		}
		if !stalls(patienceMost + time.Second) {
			t.Error("a slow disk never stalls")
		}
	})
}

func TestErrorsOfProbes(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var errno, writes atomic.Int64
		w := run(t, func(write bool) error {
			if write {
				writes.Add(1)
			}
			if e := errno.Load(); e != 0 {
				return syscall.Errno(e)
			}
			return nil
		})
		time.Sleep(writeEvery - time.Second)
		if n := writes.Load(); n != 0 {
			t.Errorf("an idle disk got %d writes", n)
		}
		for e, want := range map[syscall.Errno]State{syscall.ENOSPC: Full, syscall.EDQUOT: Full, syscall.EROFS: Refuses, syscall.EIO: Refuses, syscall.EMFILE: Works, 0: Works} {
			errno.Store(int64(e))
			time.Sleep(probeEvery + step)
			if got := w.Fault(); got.State != want {
				t.Errorf("%v: %+v", e, got)
			}
		}
	})
}

func TestProbeLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "file"), []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{"file", "missing"} {
		if err := probe(dir, file, true); err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("%v, %v", left, err)
	}
}
