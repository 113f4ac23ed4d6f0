package control

import (
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/diskwatch"
	"github.com/shoalnet/shoal/internal/control/internal/liveness"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/plane/backends"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Tuning are a manager's timers; the zero value is for a LAN.
type Tuning struct {
	// Raft's: a follower whose leader is gone, and silent for Heartbeat, stands for election,
	// which takes up to Election. 0: 750 ms each. A leader that is only slow gets longer.
	Heartbeat, Election time.Duration
	// Silence of a node before it is down: when gossip agrees, and regardless.
	// 0: 3 s and 15 s.
	DownAfter, DownRegardless time.Duration
	// Sign of life on assignment streams. 0: 1 s.
	Alive time.Duration
	// For how long a new leader waits for the nodes to say how their tasks are before it
	// says so itself. 0: 2.5 s.
	FirstReports time.Duration
	// LargeAbove is the number of nodes above which each gossips only with those that it
	// shares a network with. 0: state.LargeAbove.
	LargeAbove int
	// Erase is how often a manager looks whether its files have a secret that was removed. 0: 5 s.
	Erase time.Duration
}

func (t *Tuning) defaults() {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&t.Heartbeat, 750*time.Millisecond)
	def(&t.Election, 750*time.Millisecond)
	def(&t.DownAfter, liveness.Usual.DownAfter)
	def(&t.DownRegardless, liveness.Usual.DownRegardless)
	def(&t.Alive, liveness.Usual.Alive)
	def(&t.Erase, defaultErase)
	def(&t.FirstReports, 2500*time.Millisecond)
	if t.LargeAbove == 0 {
		t.LargeAbove = state.LargeAbove
	}
}

// ManagerConfig is what a Manager needs.
type ManagerConfig struct {
	Node    spec.Node // this one: ID, name, address, control port
	DataDir string    // raft's files are in RaftDir(DataDir)
	// Disk watches the disk of DataDir. nil: the manager notices only those faults that its own writes meet.
	Disk *diskwatch.Watch
	// Fresh: this node never was a voter, so that a new store is no lost one. It has
	// a new ID, and the directory none of an earlier life.
	Fresh bool
	// Voted: it is known to have been a manager, whatever the directory shows.
	Voted bool
	// Seal is the key that raft's files are sealed with; empty: they are not. See
	// lock.go.
	Seal []byte
	// Peer is this node among the others, RaftListener raft's share of its port.
	Peer         *peer.Peer
	RaftListener *peer.Conns
	// Liveness is what this node's gossip holds of the others, by ID.
	Liveness func() map[string]spec.Liveness
	// Present reports whether the machine at an address responds, with or without an agent. In a
	// large cluster it takes the place of Liveness; nil: only silence counts there.
	Present func(ctx context.Context, addr netip.AddrPort) bool
	// Moved returns the control address to which a manager has moved before the log could say so, or "". It may be nil.
	Moved func(id string) string
	// HostRoutes are prefixes that this machine reaches elsewhere: no new
	// subnet may overlap one.
	HostRoutes func() []netip.Prefix
	// Resolvers returns those of this machine, which subnets from the pools avoid. It may be nil.
	Resolvers func() []netip.Addr
	Log       *slog.Logger
	Tuning    Tuning
	// DefaultIssuer is the ACME directory for routes in a cluster that has chosen none; empty: the cluster's CA.
	DefaultIssuer string
	// DNSCommand is the program that sets the records of DNS challenges; empty: there is none.
	DNSCommand string
	// Outside is how the leader looks up and checks backends; zero: it does neither.
	Outside backends.Network
	// Agent is a client of this node's agent, by which the manager looks for problems; nil: it reports none.
	Agent *client.Client
	// Dial returns a client of a node by its ID, by which the leader has backups made.
	Dial func(node string) rpc.NodeClient
	// ImagePlatforms returns the platforms of an image with a digest; nil: the leader can't look them up.
	ImagePlatforms func(ctx context.Context, image, auth string) ([]string, error)
}

// RaftDir is where a manager keeps raft's log and snapshots.
func RaftDir(dataDir string) string { return filepath.Join(dataDir, "raft") }

const (
	snapshotsKept  = 2
	proposeTimeout = 5 * time.Second  // until raft takes a proposal, and of a change of its voters
	commitTimeout  = 20 * time.Second // and until it has agreed: longer than a leader keeps its office without a majority
	logCached      = 512              // entries of raft's log that are kept in memory
)

func raftAddress(n spec.Node) raft.ServerAddress {
	return raft.ServerAddress(netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String())
}

// meshHeartbeat is Raft's timeouts and its leader's lease on a manager in the mesh. It outlasts two retransmissions at
// a round trip of 200 ms. It is shorter
// than the repair of a way, because an election replaces no task, while a long wait for one would end single writers.
const meshHeartbeat = 2 * time.Second

// raftTimers returns the shortest timeouts of Raft for a manager at an address. A confirmed leadership still counts only for a
// part of Heartbeat, because another manager may be outside of the mesh.
func (t Tuning) raftTimers(self netip.Addr) (heartbeat, election, lease time.Duration) {
	if !spec.InMesh(self) {
		return t.Heartbeat, t.Election, t.Heartbeat * 2 / 3
	}
	heartbeat = max(t.Heartbeat, meshHeartbeat)
	return heartbeat, max(t.Election, heartbeat), heartbeat
}

// snapshotEntries is the default number of entries between two snapshots of the log.
const snapshotEntries = 8192
