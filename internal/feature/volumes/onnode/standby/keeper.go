package standby

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/feature/volumes/treesync"
	"github.com/shoalnet/shoal/spec"
)

const (
	// reportEvery is how soon a new leader knows a standby's age.
	reportEvery = 2 * time.Second
	// A round that has brought no moment is repeated after a time that doubles between these.
	firstRetry, longestRetry = time.Second, 8 * time.Second
	// pullEvery brings back an image that a prune has removed.
	pullEvery, pullRetry, pullTimeout = time.Hour, time.Minute, 30 * time.Minute
)

// Errors of a round.
var (
	// ErrMissed says that the copy has stayed as it was, because the source has found no moment.
	ErrMissed = errors.New("the source has found no moment")
	// ErrRefused says that the source was emptied or replaced.
	ErrRefused = errors.New("the standby keeps its data")
)

// said is the source's text for an error.
type said struct {
	kind error
	text string
}

func (s said) Error() string { return s.text }
func (s said) Unwrap() error { return s.kind }

// Keeper keeps one standby on this node up to date.
type Keeper struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc

	turn    chan struct{} // holds a token while somebody has disk and session
	disk    *disk         // nil: it wasn't read yet
	session string

	mu        sync.Mutex
	of        *shoalv1.Standby
	era       string
	images    []spec.Container
	state     *shoalv1.StandbyReport // without the age; nil: not known yet
	taken     time.Time
	next      time.Time // of the next round
	took      time.Duration
	held      bool // by a move
	interrupt context.CancelFunc
	wake      chan struct{}
}

func newKeeper(ctx context.Context, cancel context.CancelFunc, cfg Config, sb *shoalv1.Standby) *Keeper {
	return &Keeper{cfg: cfg, ctx: ctx, cancel: cancel, of: sb, turn: make(chan struct{}, 1), wake: make(chan struct{}, 1)}
}

func (k *Keeper) set(sb *shoalv1.Standby, resp *shoalv1.SyncVolumesResponse) {
	k.mu.Lock()
	defer k.mu.Unlock()
	moved := sb.GetFrom() != k.of.GetFrom() || sb.GetFromAway() != k.of.GetFromAway() || sb.GetRenewed() != k.of.GetRenewed()
	if moved && k.interrupt != nil && sb.GetFromAway() != "" {
		k.interrupt()
	}
	if moved || sb.GetEveryMs() != k.of.GetEveryMs() {
		k.next = time.Time{}
		k.kick()
	}
	k.of, k.era, k.images = sb, resp.GetEra(), nil
	for _, i := range resp.GetImages() {
		if i.GetMove() == sb.GetId() {
			k.images = append(k.images, spec.Container{Image: i.GetName(), Pull: i.GetPull(), RegistryAuth: i.GetRegistryAuth()})
		}
	}
}

func (k *Keeper) kick() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

func (k *Keeper) standby() *shoalv1.Standby {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.of
}

// present returns the managers' era.
func (k *Keeper) present() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.era
}

// Volumes returns the names of the standby's volumes.
func (k *Keeper) Volumes() []string { return k.standby().GetVolumes() }

func (k *Keeper) report() *shoalv1.StandbyReport {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.state == nil || k.ctx.Err() != nil {
		return nil
	}
	r := proto.CloneOf(k.state)
	if !k.taken.IsZero() {
		r.AgeMs = new(max(time.Since(k.taken).Milliseconds(), 0))
	}
	return r
}

// change changes the report.
func (k *Keeper) change(do func(r *shoalv1.StandbyReport)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.state == nil {
		k.state = &shoalv1.StandbyReport{Id: k.of.GetId()}
	}
	do(k.state)
}

// run makes the rounds until the keeper's context ends. Nobody has the disk after that.
func (k *Keeper) run() {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer func() { k.turn <- struct{}{} }()
	wg.Go(k.pull)
	wg.Go(func() {
		for sleep.For(k.ctx, reportEvery) {
			k.cfg.Changed()
		}
	})
	for retry := firstRetry; ; {
		k.mu.Lock()
		wait := time.Until(k.next)
		k.mu.Unlock()
		select {
		case <-k.ctx.Done():
			return
		case <-k.wake:
			continue
		case <-time.After(wait):
		}
		began := time.Now()
		err := k.periodic()
		if err == nil {
			retry = firstRetry
			continue
		}
		if wait = retry; errors.Is(err, ErrMissed) { // such rounds take half of the time at most
			wait = max(retry, min(time.Since(began), longestRest))
		}
		k.mu.Lock()
		k.next = time.Now().Add(wait)
		k.mu.Unlock()
		retry = min(2*retry, longestRetry)
	}
}

var errIdle = errors.New("it makes no rounds now")

func (k *Keeper) periodic() error {
	release, err := k.take(k.ctx)
	if err != nil {
		return err
	}
	defer release()
	k.mu.Lock()
	idle := k.held || k.of.GetEveryMs() == 0 || k.of.GetFromAway() != ""
	next := k.disk.record
	next.Era = k.era
	k.mu.Unlock()
	if next.Era != k.disk.Era && k.disk.complete() {
		_ = k.disk.save(next) // a round names what is wrong with the disk
	}
	if idle {
		return errIdle
	}
	return k.round(k.ctx, "")
}

// take waits for the keeper's turn, and reads the disk if that is needed.
func (k *Keeper) take(ctx context.Context) (release func(), err error) {
	select {
	case k.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	release = func() { <-k.turn }
	if k.disk != nil {
		return release, nil
	}
	sb := k.standby()
	dir, err := k.cfg.Store.StandbyDir(sb.GetId())
	var d *disk
	if err == nil {
		d, err = openDisk(dir, sb.GetVolumes())
	}
	if err != nil {
		release()
		k.change(func(r *shoalv1.StandbyReport) { r.Trouble, r.CantStore = prose.Sendable(err).Error(), true })
		return nil, stored(err)
	}
	k.disk = d
	k.publish(nil)
	return release, nil
}

// publish reports the disk's record, and how a round has ended.
func (k *Keeper) publish(err error) {
	k.change(func(r *shoalv1.StandbyReport) {
		k.taken, r.Renewed, r.Trouble, r.Refused = k.disk.Taken, k.disk.Renewed, k.disk.Refused, k.disk.Refused != ""
		_, r.CantStore = errors.AsType[*treesync.DiskError](err)
		if err == nil || r.Refused {
			return
		}
		if rpc, ok := errors.AsType[*connect.Error](err); ok {
			err = rpc.Unwrap()
		}
		r.Trouble = prose.Sendable(err).Error()
	})
	k.cfg.Changed()
}

// Round brings the copy up to date now. With the ID of a move, it is that move's last round.
func (k *Keeper) Round(ctx context.Context, finalMove string) error {
	release, err := k.take(ctx)
	if err != nil {
		return err
	}
	defer release()
	if finalMove != "" && k.disk.Move == finalMove { // an earlier agent has begun to install it
		return nil
	}
	return k.round(ctx, finalMove)
}

// round is Round for a caller that has the turn.
func (k *Keeper) round(ctx context.Context, finalMove string) (err error) {
	calling, cancel := context.WithCancel(ctx)
	defer cancel()
	k.mu.Lock()
	sb, began := k.of, time.Now()
	k.interrupt = cancel
	k.mu.Unlock()
	session := k.session
	k.session = ""
	if session == "" {
		err = stored(k.disk.restore(ctx))
	}
	if err == nil {
		session, err = (&fetching{Keeper: k, of: sb}).call(calling, session, finalMove)
	}
	k.publish(err)
	if err != nil && !errors.Is(err, ErrMissed) {
		return errors.Join(err, k.disk.dropJournal())
	}
	k.schedule(sb, began)
	if failed := stored(k.disk.apply(ctx)); failed != nil {
		k.publish(failed)
		return failed
	}
	if k.disk.differs {
		k.cfg.Log.Warn("a standby differs from its source, and is compared in full: check this node's disk", "volumes", sb.GetVolumes())
		k.disk.differs = false
		return said{ErrMissed, "its copy differs from the source"}
	}
	// Rounds that lead to no moment mustn't fill the disk. One that compares takes their place.
	const spare = 1 << 30
	if k.disk.unapplied <= bytesOf(k.disk.Volumes)+spare {
		k.session = session
	}
	return err
}

// schedule sets the time of the next round, so that it has ended before the copy is too old.
func (k *Keeper) schedule(sb *shoalv1.Standby, began time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	every := time.Duration(sb.GetEveryMs()) * time.Millisecond
	k.took = max(time.Since(began), k.took/2)
	early := min(max(2*k.took, every/10, 1500*time.Millisecond), every/2)
	if sb.GetEveryMs() == k.of.GetEveryMs() && sb.GetRenewed() == k.of.GetRenewed() {
		k.next = k.taken.Add(every - early)
	}
}

// Hold ends the rounds that the keeper makes by itself, until release is called.
func (k *Keeper) Hold() (release func()) {
	set := func(held bool) {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.held = held
	}
	set(true)
	return func() { set(false) }
}

// Interrupt ends the present call to the source, if there is one.
func (k *Keeper) Interrupt() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.interrupt != nil {
		k.interrupt()
	}
}

// pull keeps the replicas' images on the node. The source may be the only other node that has them.
func (k *Keeper) pull() {
	var had []spec.Container
	same := func(a, b spec.Container) bool { return a.Image == b.Image }
	for due := (time.Time{}); sleep.For(k.ctx, time.Second); {
		k.mu.Lock()
		want := k.images
		k.mu.Unlock()
		if slices.EqualFunc(want, had, same) && time.Now().Before(due) {
			continue
		}
		had, due = want, time.Now().Add(pullEvery)
		ctx, cancel := context.WithTimeout(k.ctx, pullTimeout)
		for _, c := range want {
			if err := k.cfg.Pull(ctx, c); err != nil && k.ctx.Err() == nil {
				k.cfg.Log.Warn("can't get the image for a standby's replica", "image", c.Image, "error", err)
				due = time.Now().Add(pullRetry)
			}
		}
		cancel()
	}
}
