package forwardcmd

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	connectWait = 30 * time.Second // for any task
	openWait    = 15 * time.Second // for one task
	chunk       = 32 << 10
)

// serve forwards the connections of a listener until ctx ends.
func (t *target) serve(ctx context.Context, ln net.Listener, port uint16) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })()
	for ctx.Err() == nil {
		conn, err := ln.Accept()
		if err != nil {
			sleep.For(ctx, retryPause)
			continue
		}
		wg.Go(func() {
			local := conn.(*net.TCPConn)
			defer local.Close()
			defer context.AfterFunc(ctx, func() { _ = local.Close() })()
			if err := t.carry(ctx, local, port); err != nil && ctx.Err() == nil {
				_ = local.SetLinger(0) // a reset, so that the client doesn't take a part for the whole
				t.warn("a connection to %s:%d failed: %s", t.ref, port, client.Message(err))
			}
		})
	}
}

// remote is a connection to a task.
type remote struct {
	rpc.BidiStreamForClient[shoalv1.ForwardRequest, shoalv1.ForwardResponse]
	cancel context.CancelFunc
}

func (r remote) close() {
	r.cancel()
	_, _ = r.CloseRequest(), r.CloseResponse()
}

// open returns when a task has accepted the connection.
func (t *target) open(ctx context.Context, task *shoalv1.Task, first *shoalv1.ForwardRequest) (remote, error) {
	ctx, cancel := context.WithCancel(ctx)
	r := remote{t.c.Node().Forward(rpc.OnNode(ctx, task.Node)), cancel}
	defer time.AfterFunc(openWait, cancel).Stop()
	first.Task = task.Id
	_ = r.Send(first) // Receive tells why
	_, err := r.Receive()
	if err != nil {
		r.close()
	}
	return r, err
}

// connect tries the tasks until one accepts.
func (t *target) connect(ctx context.Context, port uint16) (r remote, err error) {
	err = errors.New("no task is running")
	for since := time.Now(); ; {
		for _, task := range t.ready() {
			if r, err = t.open(ctx, task, &shoalv1.ForwardRequest{Port: uint32(port)}); err == nil || lasting(err) {
				t.prefer(task.Id)
				return r, err
			}
		}
		if time.Since(since) > connectWait || !sleep.For(ctx, retryPause) {
			return r, err
		}
	}
}

// carry copies in both directions. Each side may end its half first.
func (t *target) carry(ctx context.Context, local *net.TCPConn, port uint16) error {
	r, err := t.connect(ctx, port)
	if err != nil {
		return err
	}
	sent := make(chan struct{})
	defer func() {
		r.cancel()
		_ = local.SetReadDeadline(time.Now())
		<-sent
		r.close()
	}()
	go func() {
		defer close(sent)
		for buf := make([]byte, chunk); ; {
			n, err := local.Read(buf)
			switch {
			case n > 0 && r.Send(&shoalv1.ForwardRequest{Data: buf[:n]}) != nil:
				return
			case errors.Is(err, io.EOF):
				_ = r.CloseRequest()
				return
			case err != nil:
				r.cancel()
				return
			}
		}
	}()
	for ended := false; ; {
		msg, err := r.Receive()
		switch {
		case err != nil && (ended || connect.CodeOf(err) == connect.CodeCanceled):
			return nil
		case err != nil:
			return err
		case msg.Eof:
			ended, _ = true, local.CloseWrite()
		default:
			if _, err := local.Write(msg.Data); err != nil {
				return nil // the client has left
			}
		}
	}
}
