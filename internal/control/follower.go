package control

import (
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/peer"
)

// How raft's log and snapshots get to a follower over a slow network. The library
// sends up to 64 entries in a request, an entry may have 4 MiB, and it waits 2 s for the
// answer: at 100 Mbit/s a follower that missed a few large configs would never get
// them. Three things make the network's speed matter less:
//
//   - a request has at most maxBatch bytes of entries, or one entry;
//   - the time for an answer grows with the bytes that were sent;
//   - a peer that takes nothing for unackedTimeout is given up whatever time is left.
const (
	// maxBatch bounds the entries of a request. While it is under way heartbeats wait
	// behind it, on a network whose routers queue much.
	maxBatch = 256 << 10
	// minRate is the slowest network between managers, in bytes a second.
	minRate = 64 << 10
	// sendBuffer bounds what the kernel has under way of a connection, for the same
	// reason as maxBatch. It doubles the number (tcp(7)).
	sendBuffer = 64 << 10
	// unackedTimeout is how long a peer may leave bytes unacknowledged.
	unackedTimeout = 8 * time.Second
	// snapshotStall is how long a leader may send nothing of a snapshot. Meanwhile the
	// follower votes for nobody, as raft reads the snapshot in its main loop.
	snapshotStall = 4 * time.Second
)

// follower is how far this manager has brought another as a leader.
type follower struct {
	term      uint64 // of the leader
	match     uint64 // last entry that it is known to have
	caughtUp  bool   // it had the whole log at some moment of this term
	sent, all int64  // bytes of the snapshot that it is receiving; 0: none

	asked time.Time // when the latest request was sent that it has answered without a newer term
}

// followers keeps a follower for each node that this manager sends its log to.
type followers struct {
	last func() uint64 // index of this manager's last entry
	note func()        // called when one has caught up

	mu sync.Mutex
	m  map[string]follower
}

// of returns what is known of a node in a term.
func (fs *followers) of(id string, term uint64) follower {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if f := fs.m[id]; f.term == term {
		return f
	}
	return follower{term: term}
}

// forget is for a node that begins without a log.
func (fs *followers) forget(id string) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	delete(fs.m, id)
}

func (fs *followers) change(id string, term uint64, fn func(*follower)) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f := fs.m[id]
	if f.term > term {
		return
	}
	if f.term < term {
		f = follower{term: term}
	}
	fn(&f)
	if fs.m == nil {
		fs.m = map[string]follower{}
	}
	fs.m[id] = f
}

// confirmed notes an answer: the node has the log up to an entry. last was this
// manager's last entry when it began to send.
func (fs *followers) confirmed(id string, term, match, last uint64) {
	news := false
	fs.change(id, term, func(f *follower) {
		f.match, f.sent, f.all = max(f.match, match), 0, 0
		news = !f.caughtUp && match >= last
		f.caughtUp = f.caughtUp || news
	})
	if news {
		fs.note()
	}
}

// accepted notes that a node knew no newer term when it answered a request that was sent at a time.
func (fs *followers) accepted(id string, term uint64, sent time.Time) {
	fs.change(id, term, func(f *follower) {
		if sent.After(f.asked) {
			f.asked = sent
		}
	})
}

// majoritySince reports whether most voters, with the leader, have answered a request that was sent since a time.
func (fs *followers) majoritySince(servers []raft.Server, leader string, term uint64, since time.Time) bool {
	voters, agree := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if voters++; string(s.ID) == leader || !fs.of(string(s.ID), term).asked.Before(since) {
			agree++
		}
	}
	return agree > voters/2
}

// text tells how far a follower is, for people; last is the leader's last entry.
func (f follower) text(last uint64) string {
	if f.all > 0 {
		return fmt.Sprintf("receiving the managers' state: %d of %d kB; it votes once it has it", f.sent>>10, f.all>>10)
	}
	return fmt.Sprintf("receiving the managers' log: entry %d of %d; it votes once it has it", f.match, max(last, f.match))
}

// batch is the first of some entries, as many as one request may have.
func batch(es []*raft.Log) []*raft.Log {
	size := 0
	for i, e := range es {
		if size += len(e.Data); i > 0 && size > maxBatch {
			return es[:i]
		}
	}
	return es
}

// AppendEntries implements raft.Transport. The library goes on after the last entry
// that args has when this returns, so it sends the rest in further requests.
func (t *transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.guard.MayLead(args.Term); err != nil {
		return err
	}
	heartbeat := args.PrevLogEntry == 0 && len(args.Entries) == 0
	var last uint64
	if !heartbeat {
		last = t.followers.last()
		args.Entries = batch(args.Entries)
	}
	sent := time.Now()
	err := t.answered(resp, t.NetworkTransport.AppendEntries(id, named(id, to), args, resp))
	t.timers.Called(id, len(args.Entries), time.Since(sent), err)
	if err == nil && resp.Term <= args.Term {
		t.followers.accepted(string(id), args.Term, sent)
	}
	if err == nil && resp.Success && !heartbeat {
		t.followers.confirmed(string(id), args.Term, args.PrevLogEntry+uint64(len(args.Entries)), last)
	}
	return err
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	of := &sentReader{Reader: data, sent: func(n int64) {
		t.followers.change(string(id), args.Term, func(f *follower) { f.sent, f.all = n, args.Size })
	}}
	err := t.answered(resp, t.NetworkTransport.InstallSnapshot(id, named(id, to), args, resp, of))
	t.followers.change(string(id), args.Term, func(f *follower) {
		f.sent, f.all = 0, 0
		if err == nil && resp.Success {
			f.match = max(f.match, args.LastLogIndex)
		}
	})
	return err
}

// sentReader tells how much of it was read.
type sentReader struct {
	io.Reader
	n    int64
	sent func(int64)
}

func (r *sentReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p[:min(len(p), sendBuffer)])
	r.n += int64(n)
	r.sent(r.n)
	return n, err
}

// patientConn is a connection to another manager whose deadline moves with what is
// sent. One goroutine at a time uses it.
type patientConn struct {
	net.Conn
	end time.Time
}

// patient prepares a connection for a slow network.
func patient(c *peer.Conn) net.Conn {
	if t, ok := c.Conn.(interface{ NetConn() net.Conn }); ok {
		if raw, ok := t.NetConn().(*net.TCPConn); ok {
			_ = raw.SetWriteBuffer(sendBuffer)
			if rc, err := raw.SyscallConn(); err == nil {
				_ = rc.Control(func(fd uintptr) { setUnackedTimeout(fd, unackedTimeout) })
			}
		}
	}
	return &patientConn{Conn: c}
}

// SetDeadline implements net.Conn.
func (c *patientConn) SetDeadline(t time.Time) error {
	c.end = t
	return c.Conn.SetDeadline(t)
}

// Write implements net.Conn.
func (c *patientConn) Write(b []byte) (int, error) {
	if !c.end.IsZero() {
		if err := c.SetDeadline(c.end.Add(time.Duration(len(b)) * time.Second / minRate)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}

// steady ends a snapshot whose sender has stopped: stop must make Read return.
type steady struct {
	io.Reader
	stop func()
}

func (r *steady) Read(p []byte) (int, error) {
	var stalled atomic.Bool
	t := time.AfterFunc(snapshotStall, func() {
		stalled.Store(true)
		r.stop()
	})
	defer t.Stop()
	n, err := r.Reader.Read(p)
	if err != nil && stalled.Load() {
		err = fmt.Errorf("timed out: the leader sent no part of its snapshot for %s: %w", snapshotStall, err)
	}
	return n, err
}
