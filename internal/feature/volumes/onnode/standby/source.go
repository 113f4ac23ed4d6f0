package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/msgio"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/feature/volumes/onnode/moment"
	"github.com/shoalnet/shoal/internal/feature/volumes/treesync"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

const (
	// maxPause leaves a tenth of a second for the thaw.
	maxPause = 900 * time.Millisecond
	// After pauses that were too long, the next one waits for a time that doubles between these.
	firstRest, longestRest = 5 * time.Second, 10 * time.Minute
	// maxBuffered is how many bytes of a frozen round wait in memory, so that the network doesn't prolong the pause.
	maxBuffered = 16 << 20
	maxMessage  = 1 << 20

	// Each byte is compared with its copy once in checkWithin. A round compares at least minChecked bytes, but a small
	// volume has checkRest between two passes.
	checkWithin, checkRest = 24 * time.Hour, 10 * time.Minute
	minChecked             = 4 << 20

	// A moment with fewer files than the one before may be in the middle of a deletion. Further moments follow, after
	// shrinkWait each, until the number stays.
	shrinkWait  = 200 * time.Millisecond
	shrinkTries = 10

	// permitWait is how long a source waits to hear of a standby whose node calls.
	permitWait = 5 * time.Second
)

// Stream is the source's end of a call of StandbyRead.
type Stream interface {
	Receive() (*shoalv1.StandbyReadRequest, error)
	Send(*shoalv1.StandbyReadResponse) error
}

// session is what the source keeps of a standby from call to call.
type session struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	of     *shoalv1.Standby
	turn   chan struct{} // holds a token during a call, which has all that follows

	token   string // of the last call, if it has ended well
	sources []*source
	rest    time.Duration
	rested  time.Time
}

type source struct {
	treesync.Source
	volume  volume.Volume
	checked time.Time // until when it is compared enough
	lineage lineage
}

func newSession(ctx context.Context, cfg Config, sb *shoalv1.Standby) *session {
	s := &session{cfg: cfg, of: sb, turn: make(chan struct{}, 1)}
	s.ctx, s.cancel = context.WithCancel(ctx)
	for range sb.GetVolumes() {
		s.sources = append(s.sources, &source{Source: treesync.Source{Scratch: cfg.Store.Dir, Lasting: true}})
	}
	return s
}

func (s *session) awaitEnd() {
	<-s.ctx.Done()
	s.turn <- struct{}{}
	s.reset()
	for _, from := range s.sources {
		from.lineage.close()
	}
}

func (s *session) reset() {
	s.token = ""
	for _, from := range s.sources {
		_ = from.Close() // it has only read
	}
}

// Serve answers the node of a standby, and refuses every other caller. fence readies a volume for a move's last round.
func (n *Node) Serve(ctx context.Context, stream Stream, fence func(ctx context.Context, move, node, name string) error) error {
	req, err := stream.Receive()
	if err != nil {
		return err
	}
	began := time.Now()
	s, err := n.permit(ctx, req)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for _, name := range s.of.GetVolumes() {
		if req.GetFinalMove() != "" && err == nil {
			err = fence(ctx, req.GetFinalMove(), req.GetNode(), name)
		}
	}
	if err != nil {
		return err
	}
	if req.GetSession() != s.token || s.token == "" {
		s.reset()
	}
	c := &call{session: s, stream: stream, req: req, began: began}
	outcome, err := c.run(ctx)
	if err == nil {
		err = c.send(&shoalv1.StandbyReadResponse{Outcome: outcome}, false)
	}
	s.token = outcome.GetSession()
	if err != nil || s.token == "" {
		s.reset()
	}
	return err
}

func (n *Node) permit(ctx context.Context, req *shoalv1.StandbyReadRequest) (*session, error) {
	for limit := time.Now().Add(permitWait); ; {
		n.mu.Lock()
		s := n.sessions[req.GetStandby()]
		n.mu.Unlock()
		if s != nil && s.of.GetTo() == req.GetNode() {
			return s, nil
		}
		if time.Now().After(limit) || !sleep.For(ctx, 20*time.Millisecond) {
			return nil, connect.NewError(connect.CodePermissionDenied, errors.New("the managers have not told the source of this standby"))
		}
	}
}

// call is one call of StandbyRead.
type call struct {
	*session
	stream Stream
	req    *shoalv1.StandbyReadRequest
	began  time.Time

	waiting  []*shoalv1.StandbyReadResponse
	buffered int
}

type outcome = shoalv1.StandbyReadResponse_Outcome

func (c *call) run(ctx context.Context) (*outcome, error) {
	taking := moment.Taking{Node: c.cfg.Node, Limit: maxPause, Buffered: maxBuffered}
	taking.Round = func(writers treesync.Writers) (treesync.Sent, error) { return c.round(ctx, writers) }
	for i, name := range c.of.GetVolumes() {
		if why, err := c.open(ctx, c.sources[i], name); why != "" || err != nil {
			return &outcome{Trouble: why, Refused: true}, err
		}
		taking.Volumes = append(taking.Volumes, c.sources[i].volume)
	}
	at, err := c.take(ctx, &taking)
	out := &outcome{Session: spec.NewID(), Has: map[string]*shoalv1.StandbyContents{}, PauseUs: taking.Paused.Longest.Microseconds()}
	if err != nil && (!moment.Missed(err) || c.req.GetFinalMove() != "") {
		return nil, err
	}
	if err != nil {
		out.Trouble = c.explain(err)
		return out, nil
	}
	for _, from := range c.sources {
		now, v := from.Contents(), from.volume
		if why := refusal(c.req, v.Name, now, from.lineage.unbroken(now.Paths)); why != "" {
			return &outcome{Trouble: why, Refused: true}, nil
		}
		from.lineage.follow(now.Paths)
		out.Has[v.Name] = &shoalv1.StandbyContents{Files: now.Files, Bytes: now.Bytes, Labels: v.Labels}
	}
	out.TakenNs, out.AfterMs = at.UnixNano(), at.Sub(c.began).Milliseconds()
	return out, nil
}

// open readies the source of a volume. It returns a refusal that it finds without reading the files.
func (c *call) open(ctx context.Context, from *source, name string) (why string, err error) {
	v, release, err := c.cfg.Store.Open(ctx, name)
	if err != nil {
		return "", err
	}
	release() // a standby keeps nobody from importing or removing the volume
	if v.Elsewhere() {
		return "", fmt.Errorf("volume %s has options, so its files are on another file system", name)
	}
	from.volume, from.Dir = v, v.Path
	if from.Follows() {
		return "", nil
	}
	from.checked = time.Now().Add(checkRest)
	now, err := treesync.ContentsOf(ctx, v.Path)
	return refusal(c.req, name, now, from.lineage.unbroken(now.Paths)), err
}

// take makes the rounds up to a moment.
func (c *call) take(ctx context.Context, taking *moment.Taking) (at time.Time, err error) {
	if c.req.GetFinalMove() != "" {
		_, err := taking.Round(treesync.Ended)
		return time.Now(), err
	}
	if time.Now().Before(c.rested) {
		_, err := taking.Round(treesync.Running)
		return at, cmp.Or(err, moment.ErrTooBusy)
	}
	files := int64(0)
	for _, from := range c.sources {
		from.check()
		files += c.req.GetHas()[from.volume.Name].GetFiles()
	}
	for range shrinkTries {
		before := files
		at, err = taking.Take(ctx)
		if files = c.files(); err != nil || files >= before || !sleep.For(ctx, shrinkWait) {
			break
		}
	}
	if taking.Paused.Longest < maxPause/2 {
		c.rest = 0
	} else if err != nil {
		c.rest = min(max(2*c.rest, firstRest), longestRest)
		c.rested = time.Now().Add(c.rest)
	}
	return at, cmp.Or(err, ctx.Err())
}

func (c *call) files() (count int64) {
	for _, from := range c.sources {
		count += from.Contents().Files
	}
	return count
}

// check has the next round compare its share of the files with their copies.
func (s *source) check() {
	due := time.Since(s.checked)
	if due < 0 {
		return
	}
	share := float64(s.Contents().Bytes) * min(due.Seconds()/checkWithin.Seconds(), 1)
	s.checked = time.Now()
	if s.Check(max(minChecked, int64(share))) {
		s.checked = s.checked.Add(checkRest)
	}
}

func (c *call) explain(err error) string {
	text := prose.Sendable(err).Error()
	for _, from := range c.sources {
		if why := from.Untracked(); why != nil && errors.Is(err, moment.ErrTooBusy) {
			return fmt.Sprintf("%s: each round reads all open files, because %v", text, why)
		}
	}
	return text
}

// round sends one round of each volume.
func (c *call) round(ctx context.Context, writers treesync.Writers) (all treesync.Sent, err error) {
	all.Still = true
	frozen := writers == treesync.Frozen
	out := writerFunc(func(b []byte) error {
		if frozen {
			b = slices.Clone(b)
		}
		return c.send(&shoalv1.StandbyReadResponse{Data: b}, frozen)
	})
	for _, from := range c.sources {
		list := &msgio.Reader{Next: func() ([]byte, error) {
			next, err := c.stream.Receive()
			return next.GetData(), err
		}}
		if err := c.send(&shoalv1.StandbyReadResponse{Begins: from.volume.Name, Follows: from.Follows()}, frozen); err != nil {
			return all, err
		}
		sent, err := from.Send(ctx, list, out, writers)
		if err == nil {
			err = c.send(&shoalv1.StandbyReadResponse{Ends: true, Still: sent.Still}, frozen)
		}
		if err != nil {
			return all, fmt.Errorf("volume %s: %w", from.volume.Name, err)
		}
		all.Bytes, all.Work = all.Bytes+sent.Bytes, all.Work+sent.Work
		all.Still, all.Disturbed = all.Still && sent.Still, cmp.Or(all.Disturbed, sent.Disturbed)
	}
	return all, nil
}

// send sends a message after those that wait. With later, it may wait, too.
func (c *call) send(resp *shoalv1.StandbyReadResponse, later bool) error {
	c.waiting, c.buffered = append(c.waiting, resp), c.buffered+len(resp.GetData())
	if later && c.buffered <= maxBuffered {
		return nil
	}
	all := c.waiting
	c.waiting, c.buffered = nil, 0
	for _, resp := range all {
		if err := c.stream.Send(resp); err != nil {
			return err
		}
	}
	return nil
}

// writerFunc passes what is written to a function.
type writerFunc func([]byte) error

func (w writerFunc) Write(b []byte) (int, error) {
	for part := range slices.Chunk(b, maxMessage) {
		if err := w(part); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}
