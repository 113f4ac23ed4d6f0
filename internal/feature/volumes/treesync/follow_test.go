package treesync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/internal/kernel/inodeflags"
	"github.com/shoalnet/shoal/internal/kernel/writes"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
)

// pair is a source and a receiver that saves each round before it applies it.
type pair struct {
	t    fataler
	from *Source
	to   *Receiver
}

// newPair returns a pair in a directory. With tracked, the kernel reports the changes if it can.
func newPair(t fataler, top string, tracked bool) pair {
	p := pair{t, &Source{Dir: filepath.Join(top, "from"), Scratch: top, Lasting: tracked}, &Receiver{Dir: filepath.Join(top, "to")}}
	must(t, os.Mkdir(p.from.Dir, 0o755), os.Mkdir(p.to.Dir, 0o755))
	return p
}

func (p pair) in(name string) string { return filepath.Join(p.from.Dir, name) }

// round makes a round. The receiver first crashes after each of some shares of it.
func (p pair) round(writers Writers, crashes ...float64) (sent Sent, differs bool) {
	ctx := context.Background()
	var list, saved bytes.Buffer
	if !p.from.Follows() {
		must(p.t, p.to.List(ctx, &list))
	}
	sent, err := p.from.Send(ctx, &list, &saved, writers)
	must(p.t, err, sent.Disturbed)
	for _, share := range crashes {
		_, err := p.to.Replay(ctx, io.LimitReader(bytes.NewReader(saved.Bytes()), int64(share*float64(saved.Len()))))
		if disk := (*DiskError)(nil); errors.As(err, &disk) {
			p.t.Fatalf("%v", err)
		}
	}
	differs, err = p.to.Replay(ctx, &saved)
	must(p.t, err, p.to.Settle())
	return sent, differs
}

// keepTracking keeps the programs in the kernel during a test, because loading them takes long.
func keepTracking(t *testing.T, dir string) {
	f, err := os.Open(dir)
	must(t, err)
	defer f.Close()
	w, err := writes.Watch(f)
	must(t, err)
	t.Cleanup(w.Close)
}

func TestFollowsAnyChanges(t *testing.T) {
	t.Parallel()
	base := mounted(t, "ext4", "")
	keepTracking(t, base)
	rapid.Check(t, func(t *rapid.T) {
		top, err := os.MkdirTemp(base, "")
		must(t, err)
		defer os.RemoveAll(top)
		p := newPair(t, top, rapid.Bool().Draw(t, "tracked"))
		defer p.from.Close()
		for range 5 {
			change(t, p.from.Dir)
			if rapid.IntRange(0, 7).Draw(t, "restart") == 7 {
				p.from.Reset()
			}
			crashes := rapid.SliceOfN(rapid.SampledFrom([]float64{0.3, 0.6, 0.9, 1}), 0, 2).Draw(t, "crashes")
			p.round(rapid.SampledFrom([]Writers{Running, Frozen}).Draw(t, "writers"), crashes...)
			wantSame(t, p.from.Dir, p.to.Dir)
			if k := p.from.known; k.seesAll() { // as if time had passed
				for o := range k.hot {
					k.hot[o] = time.Time{}
				}
				k.end(time.Now())
			}
		}
	})
}

// The writers change the tree during all rounds but the frozen ones.
func TestFollowsBusyWriters(t *testing.T) {
	t.Parallel()
	for _, tracked := range []bool{true, false} {
		p := newPair(t, mounted(t, "ext4", ""), tracked)
		defer p.from.Close()
		const size = 4 << 20
		must(t, os.WriteFile(p.in("mapped"), noise(1, size), 0o600), os.WriteFile(p.in("direct"), noise(2, size), 0o600))
		f, err := os.OpenFile(p.in("mapped"), os.O_RDWR, 0)
		must(t, err)
		mapped, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, err, f.Close())
		direct, err := os.OpenFile(p.in("direct"), os.O_RDWR|unix.O_DIRECT, 0)
		must(t, err)
		name := func(r *rand.Rand) string { return p.in([]string{"a", "b", "c", "a/a", "a/b", "b/a"}[r.IntN(6)]) }
		var frozen sync.RWMutex
		var wg sync.WaitGroup
		ctx, stop := context.WithCancel(t.Context())
		for i, write := range []func(*rand.Rand){
			func(r *rand.Rand) { mapped[r.IntN(64)*size/64]++ },
			func(r *rand.Rand) { _, _ = direct.WriteAt(mapped[:pageSize], r.Int64N(size/pageSize)*pageSize) },
			func(r *rand.Rand) { _ = writeAt(name(r), noise(r.Uint64(), 5000), r.Int64N(3*blockSize)) },
			func(r *rand.Rand) { _, _ = os.Rename(name(r), name(r)), os.Link(name(r), name(r)) },
			func(r *rand.Rand) { _, _, _ = os.Mkdir(name(r), 0o700), os.Truncate(name(r), 9), os.Remove(name(r)) },
		} {
			r := rand.New(rand.NewPCG(seedtest.Get(t, 1), uint64(i)))
			wg.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(200 * time.Microsecond) {
					frozen.RLock()
					write(r)
					frozen.RUnlock()
				}
			})
		}
		t.Cleanup(func() { stop(); wg.Wait(); must(t, unix.Munmap(mapped), direct.Close()) })
		for range 10 {
			p.round(Running)
			p.round(Running)
			func() {
				frozen.Lock()
				defer frozen.Unlock()
				p.round(Frozen)
				wantSame(t, p.from.Dir, p.to.Dir)
			}()
		}
		stop()
	}
}

func TestFollowingSendsOnlyPages(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"ext4", "xfs"} {
		p := newPair(t, mounted(t, kind, ""), true)
		defer p.from.Close()
		must(t, os.Mkdir(p.in("wal"), 0o700), os.WriteFile(p.in("wal/1"), noise(1, 40*blockSize), 0o600))
		p.round(Running)
		if tracked := p.from.Untracked() == nil; tracked != (kind == "ext4") {
			t.Errorf("%s: %v", kind, p.from.Untracked())
		}
		must(t, writeAt(p.in("wal/1"), []byte("x"), 7*blockSize), os.Rename(p.in("wal/1"), p.in("wal/2")), os.Rename(p.in("wal"), p.in("old")),
			os.WriteFile(p.in("zeros"), make([]byte, 1<<20), 0o600), chattr(p.in("zeros"), inodeflags.Append))
		if sent, _ := p.round(Frozen); sent.Bytes != pageSize || sent.Still {
			t.Errorf("%s: %+v", kind, sent)
		}
		if sent, _ := p.round(Running); sent.Bytes != 0 || sent.Still != p.from.known.seesAll() {
			t.Errorf("%s, without changes: %+v", kind, sent)
		}
		must(t, p.to.Locks().Set(p.to.Dir))
		wantSame(t, p.from.Dir, p.to.Dir)
	}
}

func TestCheckFindsADamagedCopy(t *testing.T) {
	t.Parallel()
	p := newPair(t, t.TempDir(), false)
	defer p.from.Close()
	for i := range 3 {
		must(t, os.WriteFile(p.in(fmt.Sprint(i)), noise(1, 5*blockSize+1), 0o600))
	}
	p.round(Running)
	for _, damaged := range []bool{false, true} {
		found := false
		for done := false; !done; {
			done = p.from.Check(2 * blockSize)
			_, differs := p.round(Running)
			found = found || differs
		}
		if found != damaged {
			t.Errorf("damaged: %t, found: %t", damaged, found)
		}
		must(t, writeAt(filepath.Join(p.to.Dir, "1"), []byte("rot"), 4*blockSize))
	}
}
