package nodeapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/spec"
)

const connectTimeout = 5 * time.Second

// Forward carries one TCP connection to a port of a task.
func (a *Server) Forward(ctx context.Context, stream rpc.BidiStream[shoalv1.ForwardRequest, shoalv1.ForwardResponse]) error {
	first, err := stream.Receive()
	if err != nil {
		return err
	}
	if first.Port == 0 || first.Port > math.MaxUint16 {
		return apierr.Invalid("port %d is out of range: use 1 to 65535", first.Port)
	}
	t, err := a.task(ctx, first.Task)
	if err != nil {
		return err
	}
	if first.Check {
		return stream.Send(&shoalv1.ForwardResponse{})
	}
	conn, err := a.dialTask(ctx, t, uint16(first.Port))
	if err != nil {
		return apierr.Precondition("task %s: port %d: %v", t.Name, first.Port, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := stream.Send(&shoalv1.ForwardResponse{}); err != nil {
		return err
	}
	received := make(chan error, 1)
	go func() { received <- receiveInto(conn, stream) }() // ends with the stream, and so with this handler
	_, err = io.Copy(writerFunc(func(b []byte) error { return stream.Send(&shoalv1.ForwardResponse{Data: b}) }), conn)
	if err = cmp.Or(err, stream.Send(&shoalv1.ForwardResponse{Eof: err == nil})); err != nil {
		return connect.NewError(connect.CodeAborted, fmt.Errorf("task %s: %w", t.Name, err))
	}
	select {
	case err = <-received:
	case <-ctx.Done():
	}
	return err
}

// receiveInto writes what the client sends, and then ends its half of the connection.
func receiveInto(conn net.Conn, stream rpc.BidiStream[shoalv1.ForwardRequest, shoalv1.ForwardResponse]) error {
	for {
		msg, err := stream.Receive()
		if half, ok := conn.(interface{ CloseWrite() error }); ok && errors.Is(err, io.EOF) {
			_ = half.CloseWrite() // the task may have closed its end
			return nil
		}
		if err == nil {
			_, err = conn.Write(msg.Data)
		}
		if err != nil {
			return err
		}
	}
}

// dialTask connects from inside of a task: to its own addresses, and then to loopback. Servers trust clients on
// loopback more, so that comes last.
func (a *Server) dialTask(ctx context.Context, t spec.Task, port uint16) (conn net.Conn, err error) {
	status, err := a.cfg.Runtime.Status(ctx, cmp.Or(t.Spec.NetworkOf, t.ID))
	if err != nil || a.cfg.Dial == nil {
		return nil, errors.New("it isn't running")
	}
	var addrs []netip.Addr
	for _, attachment := range t.Attachments {
		addrs = append(addrs, attachment.Addrs...)
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for _, addr := range append(addrs, netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()) {
		conn, failed := a.cfg.Dial(ctx, status.Sandbox.Netns, "tcp", netip.AddrPortFrom(addr, port))
		if failed == nil {
			return conn, nil
		}
		err = cmp.Or(err, failed)
	}
	return nil, err
}
