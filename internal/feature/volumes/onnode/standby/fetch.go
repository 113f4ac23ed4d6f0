package standby

import (
	"context"
	"errors"
	"io"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/msgio"
)

// stalledAfter is how long the source's disk may take for one step.
const stalledAfter = 2 * time.Minute

var errProtocol = errors.New("the source's message makes no sense")

// fetching is one call to the source, by a keeper that has the turn.
type fetching struct {
	*Keeper
	of     *shoalv1.Standby
	stream rpc.BidiStreamForClient[shoalv1.StandbyReadRequest, shoalv1.StandbyReadResponse]
	stall  context.CancelFunc
	began  time.Time
}

// call saves the source's rounds, and commits them if they lead to a moment. It returns the session for the next call.
func (f *fetching) call(ctx context.Context, session, finalMove string) (string, error) {
	ctx, f.stall = context.WithCancel(ctx)
	defer f.stall()
	stream := f.cfg.Dial(f.of.GetFrom()).StandbyRead(ctx)
	// A read of a stream whose request is still open doesn't end with the context by itself.
	defer context.AfterFunc(ctx, func() { _ = stream.CloseRequest() })()
	defer func() { _, _ = stream.CloseRequest(), stream.CloseResponse() }()
	f.stream, f.began = stream, time.Now()
	req := &shoalv1.StandbyReadRequest{Standby: f.of.GetId(), Session: session, FinalMove: finalMove, Has: map[string]*shoalv1.StandbyContents{}}
	if f.disk.Renewed == f.of.GetRenewed() {
		req.TakenNs, req.WasRefused = f.disk.SourceTaken, f.disk.Refused != ""
	}
	for name, c := range f.disk.Volumes {
		req.Has[name] = &shoalv1.StandbyContents{Files: c.Files, Bytes: c.Bytes}
	}
	for err := f.send(req); ; {
		if err != nil {
			return "", err
		}
		var resp *shoalv1.StandbyReadResponse
		if resp, err = f.receive(); resp.GetOutcome() != nil {
			return resp.GetOutcome().GetSession(), f.end(resp.GetOutcome())
		}
		if err == nil {
			err = f.round(ctx, resp)
		}
	}
}

func (f *fetching) receive() (*shoalv1.StandbyReadResponse, error) {
	defer time.AfterFunc(stalledAfter, f.stall).Stop()
	return f.stream.Receive()
}

func (f *fetching) send(req *shoalv1.StandbyReadRequest) error {
	req.Node = f.cfg.Self
	err := f.stream.Send(req)
	if errors.Is(err, io.EOF) { // the answer says why
		if _, why := f.receive(); why != nil {
			return why
		}
	}
	return err
}

// round takes one round of a volume. While the copy isn't complete, there is nothing that a journal would protect.
func (f *fetching) round(ctx context.Context, first *shoalv1.StandbyReadResponse) (err error) {
	name, r := first.GetBegins(), f.disk.receivers[first.GetBegins()]
	if r == nil {
		return errProtocol
	}
	var last *shoalv1.StandbyReadResponse
	in := &msgio.Reader{Next: func() (_ []byte, err error) {
		if !last.GetEnds() {
			last, err = f.receive()
		}
		if last.GetEnds() {
			return nil, io.EOF
		}
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		f.change(func(r *shoalv1.StandbyReport) { r.SentBytes += int64(len(last.GetData())) })
		return last.GetData(), err
	}}
	list := writerFunc(func(b []byte) error { return f.send(&shoalv1.StandbyReadRequest{Data: b}) })
	if f.disk.complete() {
		if !first.GetFollows() {
			err = r.List(ctx, list)
		}
		if err != nil {
			return err
		}
		return f.disk.saveRound(name, in, func() bool { return last.GetStill() })
	}
	r.Progress = func(done, total int64) {
		f.change(func(r *shoalv1.StandbyReport) { r.CopiedBytes, r.TotalBytes = done, total })
	}
	if first.GetFollows() {
		_, err = r.Follow(ctx, in, false)
	} else {
		_, err = r.Round(ctx, in, list)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, in)
	}
	return err
}

func (f *fetching) end(out *outcome) error {
	f.change(func(r *shoalv1.StandbyReport) { r.LongestPauseUs = max(r.LongestPauseUs, out.GetPauseUs()) })
	next := f.disk.record
	switch {
	case out.GetRefused() && next.Refused != out.GetTrouble():
		next.Refused = out.GetTrouble()
		if err := f.disk.save(next); err != nil {
			return stored(err)
		}
		fallthrough
	case out.GetRefused():
		return said{ErrRefused, out.GetTrouble()}
	case out.GetTakenNs() == 0:
		return said{ErrMissed, out.GetTrouble()}
	}
	next.Taken = f.began.Add(time.Duration(out.GetAfterMs()) * time.Millisecond) // no delay makes it seem newer
	next.SourceTaken, next.Renewed, next.Refused = out.GetTakenNs(), f.of.GetRenewed(), ""
	next.Era = f.present()
	next.Volumes = map[string]contents{}
	for name, c := range out.GetHas() {
		next.Volumes[name] = contents{c.GetFiles(), c.GetBytes(), c.GetLabels()}
	}
	return stored(f.disk.commit(next))
}
