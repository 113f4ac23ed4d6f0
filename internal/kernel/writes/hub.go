package writes

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/cilium/ebpf/ringbuf"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

var errOtherFileSystem = errors.New("the kernel reports writes only on ext4, with pages of 4 KiB")

// drainEvery is how often the ring is read. It holds 50,000 events.
const drainEvery = 50 * time.Millisecond

// tracepoints has where each program runs.
var tracepoints = map[string][]string{
	"shoal_written": {"ext4_da_write_end", "ext4_write_end", "ext4_journalled_write_end"},
	"shoal_direct":  {"iomap_iter"},
	"shoal_dirtied": {"writeback_dirty_folio"},
	"shoal_cut":     {"ext4_truncate_enter"},
	"shoal_freed":   {"ext4_free_inode"},
	"shoal_cleared": {"ext4_punch_hole", "ext4_zero_range"},
	"shoal_shifted": {"ext4_collapse_range", "ext4_insert_range"},
	"shoal_inode":   {"ext4_mark_inode_dirty"},
	seesInodes:      {"ext4_journal_start_inode"},
	seesMaps:        {"mm_filemap_fault", "mm_filemap_map_pages"},
}

// Programs whose tracepoints older kernels lack.
const (
	seesInodes = "shoal_journal" // since Linux 6.2
	seesMaps   = "shoal_faulted" // since Linux 6.12
)

// hub has the programs, and passes their events on. All Watchers of a process share one.
type hub struct {
	lacks   map[string]bool // the programs that can't run here
	filter  int64           // where the variable "followed" is in the map .bss
	objects *ebpf.Collection
	links   []io.Closer
	stop    func()

	mu       sync.Mutex
	ring     *ringbuf.Reader
	record   ringbuf.Record
	watchers []*Watcher
	failures uint64 // of the ring and of the filter
}

var shared struct {
	sync.Mutex
	*hub
}

func join(w *Watcher, without []string) error {
	shared.Lock()
	defer shared.Unlock()
	if shared.hub == nil {
		h, err := load(without)
		if err != nil {
			return err
		}
		shared.hub = h
	}
	w.hub = shared.hub
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.hub.watchers = append(w.hub.watchers, w)
	return nil
}

func leave(w *Watcher) {
	shared.Lock()
	defer shared.Unlock()
	h := w.hub
	h.mu.Lock()
	h.watchers = slices.DeleteFunc(h.watchers, func(o *Watcher) bool { return o == w })
	unused := len(h.watchers) == 0
	h.mu.Unlock()
	if unused && shared.hub == h {
		shared.hub = nil
		h.stop()
		h.close()
	}
}

func load(without []string) (*hub, error) {
	programs, err := loadHooks()
	if err != nil {
		return nil, err
	}
	h := &hub{lacks: map[string]bool{}, filter: int64(programs.Variables["followed"].Offset)}
	for _, name := range without {
		h.lacks[name] = true
		delete(programs.Programs, name)
	}
	h.objects, err = ebpf.NewCollection(programs)
	if err != nil {
		return nil, err
	}
	h.ring, err = ringbuf.NewReader(h.objects.Maps["events"])
	if err == nil {
		err = h.attach()
	}
	if err != nil {
		h.close()
		return nil, err
	}
	h.ring.SetDeadline(time.Unix(1, 0)) // a read never waits
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for sleep.For(ctx, drainEvery) {
			h.drain(false)
		}
	})
	h.stop = func() { cancel(); wg.Wait() }
	return h, nil
}

func (h *hub) attach() error {
	for name, program := range h.objects.Programs {
		for _, at := range tracepoints[name] {
			l, err := link.AttachRawTracepoint(link.RawTracepointOptions{Name: at, Program: program})
			if errors.Is(err, unix.ENOENT) && (name == seesInodes || name == seesMaps) {
				h.lacks[name] = true
				break
			}
			if err != nil {
				return fmt.Errorf("tracepoint %s: %w", at, err)
			}
			h.links = append(h.links, l)
		}
	}
	return nil
}

func (h *hub) close() {
	var wg sync.WaitGroup
	for _, l := range h.links {
		wg.Go(func() { _ = l.Close() }) // each waits for all CPUs
	}
	wg.Wait()
	if h.ring != nil {
		_ = h.ring.Close()
	}
	h.objects.Close()
}

// filterBits is BITS of bpf/hooks.c.
const filterBits = 24

// follow sets a file's bit in the programs' filter.
func (h *hub) follow(file Inode) {
	device := uint64(unix.Major(file.Device))<<20 | uint64(unix.Minor(file.Device))
	hash := (file.Number ^ device<<32) * 0x9e3779b97f4a7c15 >> (64 - filterBits)
	h.mu.Lock()
	defer h.mu.Unlock()
	var word [4]byte
	at := h.filter + int64(hash/32*4)
	memory, err := h.objects.Maps[".bss"].Memory()
	if err == nil {
		_, err = memory.ReadAt(word[:], at)
	}
	if err == nil {
		binary.NativeEndian.PutUint32(word[:], binary.NativeEndian.Uint32(word[:])|1<<(hash%32))
		_, err = memory.WriteAt(word[:], at)
	}
	if err != nil {
		h.failures++
	}
}

// drain passes the ring's events on. With count it returns a number that grows whenever an event was lost.
func (h *hub) drain(count bool) (lost uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	const size = 32 + 8                                        // of an event in the ring
	for left := h.ring.BufferSize() / size; left > 0; left-- { // a busy writer would never let it run empty
		if err := h.ring.ReadInto(&h.record); err != nil {
			if !errors.Is(err, os.ErrDeadlineExceeded) {
				h.failures++
			}
			break
		}
		b, order := h.record.RawSample, binary.NativeEndian
		e := hooksEvent{Inode: order.Uint64(b), Offset: order.Uint64(b[8:]), Length: order.Uint64(b[16:]),
			Device: order.Uint32(b[24:]), Kind: order.Uint32(b[28:])}
		for _, w := range h.watchers {
			w.note(Inode{unix.Mkdev(e.Device>>20, e.Device&(1<<20-1)), e.Inode}, &e)
		}
	}
	if !count {
		return 0
	}
	if h.objects.Variables["lost"].Get(&lost) != nil {
		h.failures++
	}
	for _, program := range h.objects.Programs { // the kernel skips a program that it has interrupted on the same CPU
		stats, err := program.Stats()
		if err != nil {
			h.failures++
			continue
		}
		lost += stats.RecursionMisses
	}
	return lost + h.failures
}
