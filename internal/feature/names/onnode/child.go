package onnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/feature/names"
	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
)

// tick is the step in which a call counts its wait. So the time in which the agent was stopped doesn't count.
const tick = 100 * time.Millisecond

var (
	errEnded = errors.New("it was killed")
	errHangs = errors.New("it didn't respond")
)

// child is a process that this agent has started or adopted.
type child struct {
	socket  string
	conn    *net.UnixConn
	replies chan names.Reply // size 1
	ended   chan struct{}    // closed with the connection
	turn    chan struct{}    // size 1; has a value during a call
	wg      sync.WaitGroup

	// Only the loop uses the rest.
	inodes  map[string]uint64 // of the sockets that it serves, by task
	sent    map[string]*task
	sender  names.Sender
	version uint64 // of the last update; 0: there was none
	retired bool
}

// connect connects to a process, and calls ended when the connection is closed.
func connect(socket string, ended func()) (*child, error) {
	conn, err := fdmsg.Dial(socket)
	if err != nil {
		return nil, err
	}
	c := &child{socket: socket, conn: conn, replies: make(chan names.Reply, 1), ended: make(chan struct{}),
		turn: make(chan struct{}, 1), inodes: map[string]uint64{}, sent: map[string]*task{}}
	c.wg.Go(func() {
		defer ended()
		defer close(c.ended)
		for {
			var reply names.Reply
			fds, err := fdmsg.ReceiveLarge(conn, &reply)
			if fdmsg.CloseFDs(fds); err != nil {
				return
			}
			select {
			case c.replies <- reply:
			default: // nobody has asked
			}
		}
	})
	return c, nil
}

func (c *child) hasEnded() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

func (c *child) close() {
	_ = c.conn.Close()
	c.wg.Wait()
}

// call sends a request, and waits for the reply. If none comes, it closes the connection.
func (c *child) call(ctx context.Context, patience time.Duration, req names.Request, fds ...int) (names.Reply, error) {
	c.turn <- struct{}{} // the call before ends within its own patience
	defer func() { <-c.turn }()
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		if fdmsg.SendLarge(c.conn, req, fds...) != nil {
			_ = c.conn.Close()
		}
	})
	err := fmt.Errorf("%w for %s", errHangs, patience)
	for waited := time.Duration(0); waited < patience; waited += tick {
		select {
		case reply := <-c.replies:
			if reply.Err != "" {
				return reply, errors.New(reply.Err)
			}
			return reply, nil
		case <-c.ended:
			if len(c.replies) == 0 {
				waited, err = patience, errEnded
			}
		case <-ctx.Done():
			waited, err = patience, ctx.Err()
		case <-time.After(tick):
		}
	}
	c.close()
	return names.Reply{}, err
}
