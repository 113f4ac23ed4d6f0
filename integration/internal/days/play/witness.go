package play

import (
	"cmp"
	"encoding/json"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/internal/testkit/app"
	"github.com/shoalnet/shoal/internal/testkit/records"
)

// program is a replica as it describes itself.
type program struct {
	service, slot, task, node string
	role                      plan.Role
	release, build, volume    string

	healthy, stopping bool
	records           []string // that it found
	current           bool     // its copy of the volume has had all acknowledged records since it started
	conn              net.Conn
	pid               int
	started, left     time.Time // it has left when it gets its stop signal, or ends
	lateBeats         int       // since another single writer has started for its slot
}

// serves reports whether the program takes connections.
func (p program) serves() bool { return p.left.IsZero() }

func (p program) String() string { return p.service + "." + p.slot + " on " + p.node }

func (p program) writes() bool {
	return p.role == plan.Writer || p.role == plan.Member || p.role == plan.Job
}

// data is what writers have acknowledged in a volume.
type data struct {
	records []string
	node    string // of the last write
}

func (d data) within(records []string) bool {
	return !slices.ContainsFunc(d.records, func(r string) bool { return !slices.Contains(records, r) })
}

// moment is a start or a planned stop of a program.
type moment struct {
	program
	others []program // that ran then
	locked bool      // at a start: another writer had its files
}

// truth is what the programs have reported. It doesn't depend on what Shoal says.
type truth struct {
	programs      []program
	data          map[string]data          // by volume
	backups       map[string]backup        // the last one that was imported into each volume
	starts, stops []moment                 // in this step, or in this spell
	history       []program                // that have left and ended
	rivals        [][2]program             // single writers that have written at once
	doomed        map[string]time.Duration // the releases that crash, with how long they stay healthy; only in a spell
}

// all returns the programs that have ever started.
func (t truth) all() []program { return slices.Concat(t.history, t.programs) }

// witness takes the reports of all programs.
type witness struct {
	ln net.Listener
	wg sync.WaitGroup

	observer records.Observer

	mu sync.Mutex
	truth
}

func listen(socket string) (*witness, error) {
	ln, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	w := &witness{ln: ln, truth: truth{data: map[string]data{}, backups: map[string]backup{}}}
	w.wg.Go(func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			w.wg.Go(func() { w.follow(conn) })
		}
	})
	return w, nil
}

// close ends the witness, after the machines are off.
func (w *witness) close() {
	w.ln.Close()
	w.edit(func(t *truth) {
		for _, p := range t.programs {
			p.conn.Close()
		}
	})
	w.wg.Wait()
}

func (w *witness) edit(do func(*truth)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	do(&w.truth)
}

func (w *witness) read() (out truth) {
	w.edit(func(t *truth) {
		out = truth{slices.Clone(t.programs), maps.Clone(t.data), maps.Clone(t.backups), t.starts, t.stops, t.history, t.rivals, nil}
	})
	return out
}

func (w *witness) follow(conn net.Conn) {
	defer conn.Close()
	release := ""
	for in := json.NewDecoder(conn); ; {
		var r app.Report
		if in.Decode(&r) != nil {
			break
		}
		w.observer.Note(r)
		w.edit(func(t *truth) { t.note(conn, r) })
		if r.Event == app.Started {
			release = r.Env["RELEASE"]
		}
		if life, doomed := w.life(release); doomed && (life == 0 || r.Event == app.Healthy) {
			defer time.AfterFunc(life, func() { w.crash(conn, release) }).Stop()
		}
		order(conn, app.Proceed)
	}
	w.edit(func(t *truth) {
		for _, p := range where(t.programs, func(p program) bool { return p.conn == conn }) {
			p.left = cmp.Or(p.left, time.Now())
			t.history = append(t.history, p)
		}
		t.programs = where(t.programs, func(p program) bool { return p.conn != conn })
	})
}

// life returns how long the programs of a release stay healthy, if they crash.
func (w *witness) life(release string) (life time.Duration, doomed bool) {
	w.edit(func(t *truth) { life, doomed = t.doomed[release] })
	return life, doomed
}

// crash ends a program if its release is still doomed.
func (w *witness) crash(conn net.Conn, release string) {
	if _, doomed := w.life(release); doomed {
		order(conn, app.Crash)
	}
}

// peer returns the process at the other end of a unix socket, or 0.
func peer(conn net.Conn) (pid int) {
	if raw, err := conn.(*net.UnixConn).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if cred, err := syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED); err == nil {
				pid = int(cred.Pid)
			}
		})
	}
	return pid
}

// order sends an order to a program, which may have ended.
func order(conn net.Conn, o app.Order) { _ = json.NewEncoder(conn).Encode(o) }

func (t *truth) note(conn net.Conn, r app.Report) {
	others := where(t.programs, func(p program) bool { return p.conn != conn })
	if e := r.Env; r.Event == app.Started {
		p := program{
			service: e["SERVICE"], slot: e["SLOT"], task: e["TASK"], node: e["NODE"], role: plan.Role(e["ROLE"]),
			release: e["RELEASE"], build: e["BUILD"], volume: e["VOLUME"], records: r.Records, conn: conn,
			pid: peer(conn), started: time.Now(),
		}
		if b := t.backups[p.volume]; p.writes() && b.counts && (b.node == p.node || b.node == "") && b.within(p.records) {
			t.restore(p.volume, p.node)
		}
		// A writer beside it may have added records since it read the file.
		p.current = t.data[p.volume].within(p.records) || slices.ContainsFunc(others, func(o program) bool {
			return o.writes() && o.current && o.volume == p.volume && o.node == p.node
		})
		t.programs, t.starts = append(t.programs, p), append(t.starts, moment{p, others, r.Locked})
		return
	}
	p := &t.programs[slices.IndexFunc(t.programs, func(p program) bool { return p.conn == conn })]
	switch r.Event {
	case app.Healthy:
		p.healthy = true
	case app.Stopping:
		if p.healthy {
			t.stops = append(t.stops, moment{program: *p, others: others})
		}
		p.healthy, p.stopping, p.left = false, true, time.Now()
	case app.Beat:
		for _, o := range others {
			if o.service == p.service && o.slot == p.slot && o.started.After(p.started) {
				// One beat may have been on its way when the program ended.
				p.lateBeats++
				if p.lateBeats == 2 {
					t.rivals = append(t.rivals, [2]program{*p, o})
				}
			}
		}
	case app.Wrote:
		d := t.data[p.volume]
		if p.current = p.current && (d.node == p.node || d.within(p.records)); p.current {
			t.data[p.volume] = data{slices.Concat(d.records, r.Records), p.node}
		}
	}
}

// where returns the items that keep accepts.
func where[T any](items []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), func(v T) bool { return !keep(v) })
}
