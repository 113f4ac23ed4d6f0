package plaintcp

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// Limits of a node.
const (
	MaxConns  = 1024      // outer connections; further inner ones stay in the tunnel
	BusyBytes = 512 << 10 // an inner connection that has sent so much, at 2 MB/s or more, is busy in any case
	MinSize   = 88        // of a packet's options and data: the limits of TCP_MAXSEG
	MaxSize   = 32767
)

// Errors of [Kernel.Carry].
var (
	ErrNotReady = errors.New("the network has no link to the hub")
	ErrFull     = errors.New("the node has too many outer connections")
)

// Router is a Kernel that has routing rules.
type Router interface {
	// Diverted reports whether these give VXLAN to a node another way than plain TCP. It may be a second old.
	Diverted(from netip.Addr, to netip.AddrPort) bool
}

// Kernel is a node's means of plain TCP. Observe and Apply are called from one goroutine, and the rest from any.
type Kernel interface {
	Observe(ctx context.Context, want State) (Observed, error)
	Apply(ctx context.Context, op reconcile.Op) error

	// Obstacle says what of the host's settings plain TCP would evade, or returns "". It may be a second old.
	Obstacle() string
	// Busy reports each busy connection that has no outer one, once a second.
	Busy() <-chan Busy

	// Listen and Dial make outer connections. size limits the options and data of each packet; 0: the route does.
	Listen(ctx context.Context, at netip.AddrPort) (net.Listener, error)
	Dial(ctx context.Context, from netip.Addr, to netip.AddrPort, size int) (net.Conn, error)
	// Position tells how far an outer connection is.
	Position(c net.Conn) (Position, error)
	// Carry waits until all that was written to c is acknowledged, and gives c to the programs. After that, the
	// caller may only close c.
	Carry(ctx context.Context, c net.Conn, t Terms) (Carrier, error)
}

// Flow is an inner connection as it leaves this node.
type Flow struct {
	Network  string // ID
	Node     int    // the number of the other node
	Src, Dst netip.AddrPort
}

// Position is how far one side of a TCP connection is.
type Position struct {
	Seq  uint32 `json:"seq"`  // the next that it sends
	Ack  uint32 `json:"ack"`  // the next that it expects
	Size int    `json:"size"` // the most options and data in one of its packets
}

// Busy is an inner connection that sends much through the tunnel.
type Busy struct {
	Flow
	Position
	Again bool // it was reported before
}

// Terms are what two nodes have agreed on, as this one sees it.
type Terms struct {
	Flow
	Position        // of the inner connection
	Self     int    // this node's number
	Secret   uint32 // of keepalives
	// With Reuse, the programs may give the outer connection to later inner ones of that network and node. The side
	// with Offers chooses these.
	Reuse, Offers bool
}

// Stage is what a keepalive says.
type Stage uint32

// Stages of an outer connection. Inner packets take it once the other side says Confirmed.
const (
	Unheard   Stage = iota
	Calling         // the sender has heard nothing yet
	Confirmed       // it has heard the other side
	Leaving         // it sends no more
)

// End is why the programs have stopped sending by an outer connection.
type End uint32

// All ends.
const (
	Open     End = iota
	Finished     // the inner connection is over
	Left         // the other side said Leaving
	Reset        // the outer connection was reset
	TimedOut     // the inner connection has had a retransmission timeout
	Lost         // the hub is gone
)

// Status is what the programs know of an outer connection.
type Status struct {
	Heard   Stage // the other side's highest
	Silence time.Duration
	End     End
	Done    bool   // this side of the inner connection has sent all
	Strayed uint32 // counts packets with new data that took the tunnel
	// Sent and Received count the bytes of the outer connection, and Resent those that this side has repeated.
	Sent, Received, Resent uint64
	// Underway is for how much longer sent data may be on its way. It is 0 once that data has arrived, or counts as lost.
	Underway time.Duration
	// Src and Dst are the ends of the present inner connection. Spare is set if it may be replaced, and is over or idle.
	Src, Dst netip.AddrPort
	Spare    bool
}

// Carrier is an outer connection in the hands of the programs. It is for one goroutine at a time.
type Carrier interface {
	Status() Status
	// Changed tells that Status may have another Heard or End, or that a Releaser may have a reset to send.
	Changed() <-chan struct{}
	// Keepalive sends a packet without data. With ahead, its sequence number is far ahead. Firewalls then accept
	// acknowledgements of the data that has taken the tunnel.
	Keepalive(s Stage, ahead bool) error
	// Stop leaves all further packets to the tunnel. Those that arrive are still delivered.
	Stop()
	// Close resets the outer connection, and forgets it. It includes a Releaser's Release.
	Close() error
}

// A Releaser is a Carrier that holds the inner connection's reset back while data is Underway, also after Stop.
type Releaser interface {
	// Release sends that reset by the tunnel, if there is one.
	Release() error
}
