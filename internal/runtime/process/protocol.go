package process

import (
	"errors"
	"net"
	"os"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
	"github.com/shoalnet/shoal/internal/runtime"
)

// The socket of a shim speaks one JSON value per message on a SOCK_SEQPACKET
// socket: a request, an answer; after "watch", an answer per change.

type request struct {
	Op     string        `json:"op"` // start, stop, signal, dns, attach, watch, record, lease, shutdown; of an executor's program: await, admit, started, ended
	Signal int           `json:"signal,omitempty"`
	Grace  time.Duration `json:"grace,omitempty"`
	PID    int           `json:"pid,omitempty"`
	Code   int           `json:"code,omitempty"`
	Err    string        `json:"err,omitempty"`
	From   time.Duration `json:"from,omitempty"` // of the operation lease: see runtime.Leaser
}

type response struct {
	Err     string         `json:"err,omitempty"`
	Status  runtime.Status `json:"status"`
	InitPID int            `json:"init_pid,omitempty"`
	ShimPID int            `json:"shim_pid,omitempty"`

	LeaseOver bool `json:"lease_over,omitempty"` // Err is runtime.ErrLeaseOver
}

// callOn asks a shim one thing, and closes the connection.
func callOn(c *net.UnixConn, req request, timeout time.Duration) (response, []*os.File, error) {
	defer c.Close()
	if timeout > 0 {
		_ = c.SetDeadline(time.Now().Add(timeout))
	}
	if err := fdmsg.Send(c, req); err != nil {
		return response{}, nil, err
	}
	var resp response
	files, err := fdmsg.Receive(c, &resp)
	if err != nil {
		return resp, nil, err
	}
	if resp.Err != "" {
		return resp, files, errors.New(resp.Err)
	}
	return resp, files, nil
}
