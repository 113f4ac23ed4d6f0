package container

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/containerd/v2/core/remotes/docker"
	remoteserrors "github.com/containerd/containerd/v2/core/remotes/errors"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/go-units"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// flights lets one pull of an image serve all who want it.
type flights struct {
	mu sync.Mutex
	m  map[string]*flight
}

type flight struct {
	done chan struct{}
	err  error

	mu      sync.Mutex
	said    spec.Cause
	waiters int // besides the one that made it
}

func (f *flight) waits(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiters += n
}

// awaited tells whether somebody waits for the flight of key besides who made it.
func (fs *flights) awaited(key string) bool {
	fs.mu.Lock()
	f := fs.m[key]
	fs.mu.Unlock()
	if f == nil {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.waiters > 0
}

func (f *flight) say(s spec.Cause) {
	f.mu.Lock()
	f.said = s
	f.mu.Unlock()
}

func (f *flight) saying() spec.Cause {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.said
}

// progressTime is how often who waits for a pull is told.
const progressTime = 500 * time.Millisecond

// join waits for the flight of key, which fn makes if there is none. The flight
// ends with ctx of the one that made it; who else waits then makes another.
func (fs *flights) join(ctx context.Context, key string, progress func(string), fn func(say func(spec.Cause)) error) error {
	hear := cause.Listener(ctx, progress)
	for {
		fs.mu.Lock()
		if fs.m == nil {
			fs.m = map[string]*flight{}
		}
		f := fs.m[key]
		mine := f == nil
		if mine {
			f = &flight{done: make(chan struct{})}
			fs.m[key] = f
		}
		fs.mu.Unlock()
		if mine {
			return fs.fly(key, f, hear, fn)
		}
		t := time.NewTicker(progressTime)
		f.waits(1)
		for waiting := true; waiting; {
			select {
			case <-ctx.Done():
				t.Stop()
				f.waits(-1)
				return ctx.Err()
			case <-f.done:
				waiting = false
			case <-t.C:
				if s := f.saying(); s.Code != "" {
					hear(s)
				}
			}
		}
		t.Stop()
		if f.err == nil || !errors.Is(f.err, context.Canceled) {
			return f.err
		}
	}
}

// fly makes a flight. It ends for all who wait even if fn panics.
func (fs *flights) fly(key string, f *flight, hear func(spec.Cause), fn func(say func(spec.Cause)) error) error {
	f.err = context.Canceled
	defer func() {
		fs.mu.Lock()
		delete(fs.m, key)
		fs.mu.Unlock()
		close(f.done)
	}()
	f.err = fn(func(s spec.Cause) {
		f.say(s)
		hear(s)
	})
	return f.err
}

// pullOf is what pulls have in common that one can stand for: the image, and the login,
// without which, or with another, a registry may answer otherwise.
func pullOf(name, auth string) string { return name + "\x00" + auth }

// Bounds of a pull.
const (
	// minGain is what a try has to fetch anew so that it does not count as one: a large
	// image gets here over a connection that breaks every few minutes.
	minGain = 1 << 20
	// maxRetryAfter is the longest wait that a registry may ask for; with a longer one the
	// pull fails at once.
	maxRetryAfter = 5 * time.Minute
	// halfTime is how long a failed pull's content is kept for the next pull of the image.
	halfTime = 30 * time.Minute
)

// half is the lease of what a failed pull has fetched.
type half struct {
	id   string
	done func(failed bool)
	end  *time.Timer
}

// resume returns the lease of an earlier pull of the image that failed, so that this one
// goes on where that one was cut, or else a new one.
func (e *Executor) resume(ctx context.Context, name string) (context.Context, func(bool), error) {
	e.mu.Lock()
	h := e.halves[name]
	delete(e.halves, name)
	e.mu.Unlock()
	if h == nil || !h.end.Stop() {
		return e.lease(ctx)
	}
	c, lctx, err := e.conn(ctx)
	if err != nil {
		h.done(true)
		return ctx, nil, err
	}
	if ls, err := c.LeasesService().List(lctx, "id=="+h.id); err != nil || len(ls) == 0 {
		return e.lease(ctx)
	}
	return leases.WithLease(lctx, h.id), h.done, nil
}

// keepHalf keeps a failed pull's content for a time.
func (e *Executor) keepHalf(ctx context.Context, name string, done func(failed bool)) {
	id, _ := leases.FromContext(ctx)
	h := &half{id: id, done: done}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.halves == nil {
		e.halves = map[string]*half{}
	}
	old := e.halves[name]
	h.end = time.AfterFunc(halfTime, func() {
		e.mu.Lock()
		if e.halves[name] == h {
			delete(e.halves, name)
		}
		e.mu.Unlock()
		done(true)
	})
	e.halves[name] = h
	if old != nil && old.end.Stop() { // of one with another login, at the same time
		go old.done(true)
	}
}

// Pull fetches an image for this node's platform.
func (e *Executor) Pull(ctx context.Context, image, auth, by string, progress func(string)) error {
	return e.pull(ctx, pulling{image: image, auth: auth, by: by}, progress)
}

// PullLayers implements runtime.LayerPuller.
func (e *Executor) PullLayers(ctx context.Context, image, auth, by string, progress func(string), layer func(runtime.LayerProgress)) error {
	return e.pull(ctx, pulling{image: image, auth: auth, by: by, layer: layer}, progress)
}

func (e *Executor) pull(ctx context.Context, q pulling, progress func(string)) (err error) {
	if q.name, err = Normalize(q.image); err != nil {
		return err
	}
	key := pullOf(q.name, q.auth)
	return e.pulls.join(ctx, key, progress, func(say func(spec.Cause)) (err error) {
		ctx, done, err := e.resume(ctx, q.name)
		if err != nil {
			return err
		}
		got := &transfer{}
		var why error
		defer func() {
			// Worth keeping: what the next try of a task, or who else waits, goes on with.
			if got.have() > 0 && (ctx.Err() != nil && e.pulls.awaited(key) || ctx.Err() == nil && why != nil && passing(why) && !errors.Is(why, runtime.ErrUnavailable)) {
				e.keepHalf(ctx, q.name, done)
				return
			}
			done(err != nil)
		}()
		tell := func(s string) { say(cause.Progressf("pulling %s%s", shown(q.image), s)) }
		for try := 1; ; try++ {
			before := got.have()
			err := e.pullOnce(ctx, q, got, tell)
			if got.have()-before >= minGain {
				try = 1
			}
			wait := time.Duration(1<<(try-1)) * time.Second
			wait += rand.N(wait / 4)
			var busy *busyError
			if errors.As(err, &busy) {
				wait = max(wait, time.Until(busy.until))
			}
			if why = err; err == nil || ctx.Err() != nil || try >= e.cfg.Pull.Tries || !passing(err) || wait > maxRetryAfter {
				return explainPull(q.image, err)
			}
			say(cause.New(cause.PullRetry, cause.Detail,
				fmt.Sprintf("pulling %s: %s: trying again in %s", shown(q.image), explainPull(q.image, err), wait.Round(time.Second))))
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(wait):
			}
		}
	})
}

func (e *Executor) pullOnce(ctx context.Context, q pulling, got *transfer, tell func(string)) error {
	c, ctx, err := e.conn(ctx)
	if err != nil {
		return err
	}
	got.again()
	res, err := e.resolver(ctx, q.name, q.auth, got)
	if err != nil {
		return err
	}
	layers := e.follow(c, got, q.layer)
	err = telling(ctx, got, func(s string) { tell(s); layers.tell(ctx) }, func() error {
		return e.fetch(ctx, c, res, q, got, func(r remotes.Resolver) error {
			labels := e.imageLabels(q.by, q.auth != "")
			if _, copied := r.(stored); copied {
				labels[labelCopied] = "true"
			}
			return e.pullAs(ctx, c, q.name, r, labels, client.WithImageHandler(layers))
		})
	})
	if err == nil {
		layers.tell(ctx)
	}
	if err != nil {
		err = got.reason(err)
	}
	return e.unavailable(err)
}

// pullAs has containerd fetch what is missing of an image, unpack it, and give it its name.
func (e *Executor) pullAs(ctx context.Context, c *client.Client, name string, from remotes.Resolver, labels map[string]string, more ...client.RemoteOpt) error {
	// containerd skips a layer whose files it has unpacked from another, such as one with another compression.
	// A save, a push and other nodes need the layer itself.
	more = append(more, client.WithUnpackOpts([]client.UnpackOpt{client.WithUnpackFetchAllContent()}))
	_, err := c.Pull(ctx, name, append(more, client.WithPullUnpack, client.WithResolver(from), client.WithPullSnapshotter(e.cfg.Snapshotter), client.WithPullLabels(labels))...)
	return err
}

// imageLabels are those of an image that comes here now.
func (e *Executor) imageLabels(by string, login bool) map[string]string {
	now := time.Now()
	l := map[string]string{labelInstance: e.cfg.Instance, labelBy: by, labelUsed: strconv.FormatInt(now.Unix(), 10), labelSince: strconv.FormatInt(now.UnixMilli(), 10)}
	if login {
		l[labelLogin] = "true"
	}
	return l
}

// telling runs fn, and tells of the progress of the transfer meanwhile.
func telling(ctx context.Context, got *transfer, tell func(string), fn func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	told := make(chan struct{})
	go func() {
		defer close(told)
		tellPull(ctx, got, tell)
	}()
	defer func() {
		cancel()
		<-told
	}()
	return fn()
}

// tellPull tells of a pull's progress until ctx ends.
func tellPull(ctx context.Context, got *transfer, tell func(string)) {
	t := time.NewTicker(progressTime)
	defer t.Stop()
	tell("")
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		switch have, total := got.have(), got.total(); {
		case total > 0 && got.open.Load() > 0:
			tell(fmt.Sprintf(": %s of %s", units.HumanSize(float64(have)), units.HumanSize(float64(total))))
		case have > 0:
			tell(": unpacking")
		}
	}
}

// passing tells of errors that another try may not meet.
func passing(err error) bool {
	if lent := (*nodesError)(nil); errors.As(err, &lent) {
		return lent.passing || passing(lent.registry)
	}
	switch code := status(err); {
	case code != 0:
		return code >= 500 || code == http.StatusTooManyRequests
	case notThere(err), refused(err), errdefs.IsInvalidArgument(err), errdefs.IsFailedPrecondition(err), noSpace(err), says(err, noPlatform...), says(err, wrongContent...),
		says(err, damaged...), says(err, untrusted...):
		return false
	}
	return true
}

// Words of errors that have no type of their own.
var (
	noPlatform   = []string{"no match for platform"}
	wrongContent = []string{"unexpected digest", "unexpected commit digest", "unexpected commit size", "failed size validation"}
	damaged      = []string{"failed to extract layer", "archive/tar", "gzip: invalid", "wrong diff id"}
	untrusted    = []string{"x509: ", "server gave HTTP response to HTTPS client"}
)

func says(err error, words ...string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(err.Error(), w) })
}

// status is the HTTP status that a registry answered with; 0: that is not what is wrong.
func status(err error) int {
	var s remoteserrors.ErrUnexpectedStatus
	if errors.As(err, &s) {
		return s.StatusCode
	}
	return 0
}

// unresolved begins the errors of containerd's client when a registry is asked for what a
// name stands for.
const unresolved = "failed to resolve reference"

// notThere tells of a registry that does not have an image. That containerd misses
// something of its own, which it lost when it was killed, is another thing.
func notThere(err error) bool {
	return errdefs.IsNotFound(err) && says(err, unresolved, "content at ") || status(err) == http.StatusNotFound
}

// refused tells of a registry that wants another login, or any.
func refused(err error) bool {
	code := status(err)
	return code == http.StatusUnauthorized || code == http.StatusForbidden || errors.Is(err, docker.ErrInvalidAuthorization) || errdefs.IsUnauthorized(err) || errdefs.IsPermissionDenied(err) ||
		says(err, "insufficient_scope")
}

// errFull is what users read if noSpace tells that containerd's disk is full.
var errFull = errors.New("the disk of containerd is full: free some space, or inodes if 'df -i' shows none, for instance with 'shoal image prune'")

func noSpace(err error) bool {
	return says(err, "no space left on device", "disk quota exceeded")
}

// explainPull says what to do about an error.
func explainPull(image string, err error) error {
	if err == nil {
		return nil
	}
	if lent := (*nodesError)(nil); errors.As(err, &lent) {
		return fmt.Errorf("%w; nodes that have it don't send it: %s", explainPull(image, lent.registry), lent.nodes)
	}
	host := image
	if r, perr := reference.ParseNormalizedNamed(image); perr == nil {
		host = reference.Domain(r)
	}
	image = shown(image)
	var op *net.OpError
	var busy *busyError
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, runtime.ErrUnavailable):
		return err
	case noSpace(err):
		return fmt.Errorf("image %s: %w", image, errFull)
	case says(err, noPlatform...):
		return fmt.Errorf("image %s has no variant for this node's platform %s", image, Platform())
	case refused(err):
		return cause.Errorf(cause.NoImage, "image %s: registry %s refused it without a valid login: run %s and give --with-registry-auth",
			image, host, advice.LogIn.For(host))
	case notThere(err):
		return cause.Errorf(cause.NoImage, "image %s is not in registry %s: check its name and tag, or load it with 'shoal image load --all-nodes'", image, host)
	case errors.Is(err, errStalled), errors.Is(err, errUnreached), errors.Is(err, context.DeadlineExceeded), says(err, "timeout awaiting response headers", "TLS handshake timeout", "i/o timeout"):
		return fmt.Errorf("image %s: registry %s timed out: check that it runs and that this node can reach it: %w", image, host, err)
	case says(err, untrusted...):
		return fmt.Errorf("image %s: registry %s has no certificate that this node trusts: put its CA below the agent's --registry-config, as %s/ca.crt, or give the agent --insecure-registry %s: %w", image, host, host, host, err)
	case errors.As(err, &busy), status(err) == http.StatusTooManyRequests:
		after := ""
		if busy != nil {
			if d := time.Until(busy.until).Round(time.Second); d > 0 {
				after = fmt.Sprintf(" for another %s", d)
			}
		}
		mirror := "a mirror for it in a hosts.toml below --registry-config"
		if host == "docker.io" {
			mirror = "a --registry-mirror"
		}
		return fmt.Errorf("image %s: registry %s refuses further requests%s, as there were too many (429): "+
			"run %s and give --with-registry-auth, or give the agents %s: %w", image, host, after, advice.LogIn.For(host), mirror, err)
	case says(err, wrongContent...):
		return fmt.Errorf("image %s: the content from registry %s doesn't match the image's digest (damaged or tampered with): push it again: %w", image, host, err)
	case says(err, damaged...):
		return fmt.Errorf("image %s has a damaged layer: build and push it again: %w", image, err)
	case status(err) >= 500:
		return fmt.Errorf("image %s: registry %s fails: see its own log: %w", image, host, err)
	case errors.As(err, &op):
		return fmt.Errorf("image %s: can't connect to registry %s: check that it runs and that this node can reach it: %w", image, host, err)
	}
	return fmt.Errorf("image %s: %w", image, err)
}
