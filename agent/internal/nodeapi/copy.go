package nodeapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/msgio"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/runtime"
)

// Copy moves files between a task and an archive. That it can't is said by a message: the
// error of a call comes to a client only once that has sent all it has to, which may be
// never.
func (a *Server) Copy(ctx context.Context, stream rpc.BidiStream[shoalv1.CopyRequest, shoalv1.CopyResponse]) error {
	first, err := stream.Receive()
	if err != nil {
		return err
	}
	start := first.GetStart()
	if start == nil {
		return apierr.Invalid("copy: the first message must be a start request")
	}
	// A copy that was interrupted may still be sending when it returns.
	var sending sync.Mutex
	send := func(r *shoalv1.CopyResponse) error {
		sending.Lock()
		defer sending.Unlock()
		return stream.Send(r)
	}
	if err := a.copy(ctx, stream, start, send); err != nil {
		return send(&shoalv1.CopyResponse{Msg: &shoalv1.CopyResponse_Failed{Failed: err.Error()}, Cause: api.Cause(cause.In(err))})
	}
	return send(&shoalv1.CopyResponse{Msg: &shoalv1.CopyResponse_Done{Done: true}})
}

func (a *Server) copy(ctx context.Context, stream rpc.BidiStream[shoalv1.CopyRequest, shoalv1.CopyResponse], start *shoalv1.CopyRequest_Start, send func(*shoalv1.CopyResponse) error) error {
	t, err := a.task(ctx, start.Task)
	if err != nil {
		return err
	}
	s := runtime.CopySpec{Path: start.Path, Follow: start.Follow, Owners: start.Owners, User: start.User,
		Found: func(c runtime.CopySource) error {
			return send(&shoalv1.CopyResponse{Msg: &shoalv1.CopyResponse_Source{Source: &shoalv1.CopySource{Path: c.Path, Dir: c.Dir, Rebase: c.Rebase}}})
		},
		Out: writerFunc(func(b []byte) error {
			return send(&shoalv1.CopyResponse{Msg: &shoalv1.CopyResponse_Data{Data: b}})
		})}
	if start.In {
		s.In = sentArchive(stream)
		if c := start.Source; c != nil {
			s.Source = &runtime.CopySource{Path: c.Path, Dir: c.Dir, Rebase: c.Rebase}
		}
	}
	err = a.cfg.Runtime.Copy(ctx, t.ID, s)
	if errors.Is(err, runtime.ErrNotFound) {
		err = errors.New("its program is not running")
	}
	if err != nil {
		return fmt.Errorf("task %s: %w", t.Name, err)
	}
	return nil
}

// sentArchive is the archive that a client sends.
func sentArchive(stream rpc.BidiStream[shoalv1.CopyRequest, shoalv1.CopyResponse]) io.Reader {
	whole := false
	return &msgio.Reader{Next: func() ([]byte, error) {
		if whole {
			return nil, io.EOF
		}
		msg, err := stream.Receive()
		if errors.Is(err, io.EOF) {
			return nil, errors.New("the archive is incomplete: the connection was lost")
		}
		if err != nil {
			return nil, err
		}
		whole = msg.GetEof()
		return msg.GetData(), nil
	}}
}
