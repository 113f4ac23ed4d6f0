package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	remoteserrors "github.com/containerd/containerd/v2/core/remotes/errors"
)

// transfer is what one pull knows of the registries that it asks. The zero value is
// ready for use.
type transfer struct {
	reachTime time.Duration // how long a host may take to accept a connection; 0: as long as it may stall

	open     atomic.Int64 // answers that are yet to end
	reached  atomic.Bool  // a host has accepted a connection
	answered atomic.Bool  // a host has begun an answer

	mu     sync.Mutex
	parts  map[string]part      // of the image, by digest
	out    map[string]bool      // hosts that are left out
	origin error                // why the last of the hosts failed, which is the registry itself; nil: it didn't
	busy   map[string]time.Time // hosts that want to be asked again only then
}

// part is how much of a manifest or layer is there, of how many bytes.
type part struct{ have, size int64 }

func (t *transfer) sum(of func(part) int64) (n int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.parts {
		n += of(p)
	}
	return n
}

// have is how many bytes there are, each counted once; total how many there will be, as
// far as that is known.
func (t *transfer) have() int64  { return t.sum(func(p part) int64 { return p.have }) }
func (t *transfer) total() int64 { return t.sum(func(p part) int64 { return p.size }) }

func (t *transfer) note(digest string, have, size int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.parts == nil {
		t.parts = map[string]part{}
	}
	p := t.parts[digest]
	t.parts[digest] = part{max(p.have, have), max(p.size, size)}
}

// again begins another try. Hosts stay left out, unless nobody else could be asked.
func (t *transfer) again() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.origin != nil {
		t.out, t.origin = nil, nil
	}
}

// fails notes why a host can't be used.
func (t *transfer) fails(host string, last bool, why error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last {
		t.origin = why
		return
	}
	if t.out == nil {
		t.out = map[string]bool{}
	}
	t.out[host] = true
}

// mirrorError is why a mirror was not of use.
type mirrorError struct {
	host string
	err  error
}

func (e *mirrorError) Error() string { return fmt.Sprintf("mirror %s: %v", e.host, e.err) }
func (e *mirrorError) Unwrap() error { return e.err }

var errLeftOut = errors.New("it failed before and is skipped for the rest of this pull")

// reason is what to tell of a failed pull. The library returns the error of the host that
// it asked first, a mirror's; why the registry itself failed, too, matters more.
func (t *transfer) reason(err error) error {
	var m *mirrorError
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.origin == nil || !errors.As(err, &m) {
		return err
	}
	return fmt.Errorf("%w (and %s)", t.origin, m)
}

// may tells whether a host may be asked now.
func (t *transfer) may(host string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.out[host] {
		return &mirrorError{host, errLeftOut}
	}
	if until := t.busy[host]; time.Now().Before(until) {
		return &busyError{host, until}
	}
	return nil
}

// rests notes that a host wants to be left alone for a time.
func (t *transfer) rests(host string, until time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.busy == nil {
		t.busy = map[string]time.Time{}
	}
	t.busy[host] = until
}

// busyError says that a registry answered 429 (Too Many Requests).
type busyError struct {
	host  string
	until time.Time
}

func (e *busyError) Error() string {
	return fmt.Sprintf("%s answered 429 Too Many Requests, to be asked again at %s", e.host, e.until.UTC().Format(time.RFC3339))
}

// busyWait is how long a registry that says nothing of it is left alone after a 429.
const busyWait = 2 * time.Second

// retryAfter reads the header of that name (RFC 9110, 10.2.3): seconds, or a date, which is
// compared with the answer's own where it has one.
func retryAfter(h http.Header, now time.Time) time.Time {
	v := strings.TrimSpace(h.Get("Retry-After"))
	if n, err := strconv.ParseUint(v, 10, 63); err == nil {
		return now.Add(time.Duration(min(n, 365*24*3600)) * time.Second)
	}
	at, err := http.ParseTime(v)
	if err != nil {
		return now.Add(busyWait)
	}
	if theirs, err := http.ParseTime(h.Get("Date")); err == nil {
		return now.Add(max(at.Sub(theirs), 0))
	}
	return at
}

// mirrorWait is how long a registry is waited for where another can be asked.
const mirrorWait = 10 * time.Second

// choice asks one of the hosts that have an image: mirrors, and last the registry itself.
// A mirror that fails is not asked again in this pull. The library would ask one that
// answers 429 another four times at once.
type choice struct {
	http.RoundTripper
	got      *transfer
	host     string
	last     bool
	patience time.Duration
}

func (c *choice) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := c.got.may(c.host); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(r.Context())
	onTime := func() bool { return true }
	if !c.last {
		wait := c.patience
		if d, ok := ctx.Deadline(); ok { // something is left for the next one
			wait = min(wait, time.Until(d)/3)
		}
		onTime = time.AfterFunc(wait, cancel).Stop
	}
	resp, err := c.RoundTripper.RoundTrip(r.WithContext(ctx))
	if !onTime() && r.Context().Err() == nil {
		if err == nil {
			resp.Body.Close()
		}
		err = errors.New("it does not answer in time")
	}
	if err != nil {
		cancel()
		if !c.last {
			err = &mirrorError{c.host, err}
		}
		if r.Context().Err() == nil {
			c.got.fails(c.host, c.last, err)
		}
		return nil, err
	}
	switch {
	case resp.StatusCode == http.StatusTooManyRequests:
		until := retryAfter(resp.Header, time.Now())
		c.got.rests(c.host, until)
		c.got.fails(c.host, c.last, &busyError{c.host, until})
	case resp.StatusCode >= 500:
		c.got.fails(c.host, c.last, remoteserrors.ErrUnexpectedStatus{Status: resp.Status, StatusCode: resp.StatusCode, RequestMethod: r.Method, RequestURL: r.URL.Redacted()})
	}
	resp.Body = &chosenBody{resp.Body, c, cancel}
	return resp, nil
}

type chosenBody struct {
	io.ReadCloser
	c      *choice
	cancel func()
}

func (b *chosenBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, errStalled) {
		b.c.got.fails(b.c.host, b.c.last, err)
	}
	return n, err
}

func (b *chosenBody) Close() error {
	b.cancel()
	return b.ReadCloser.Close()
}

// errStalled ends a pull from a registry that sends nothing.
var errStalled = errors.New("the registry stopped sending")

// errUnreached is not a timeout to the library, which would try the connection again.
var errUnreached = errors.New("it accepts no connection")

// dial connects to a host within stall, or within reachTime until a host was reached.
func (t *transfer) dial(ctx context.Context, stall time.Duration, dial func(context.Context) (net.Conn, error)) (net.Conn, error) {
	hurried := t.reachTime > 0 && !t.reached.Load()
	if hurried {
		stall = min(stall, t.reachTime)
	}
	ctx, cancel := context.WithTimeout(ctx, stall)
	defer cancel()
	c, err := dial(ctx)
	if err == nil {
		t.reached.Store(true)
	} else if hurried && os.IsTimeout(err) {
		err = fmt.Errorf("%w within %s", errUnreached, stall)
	}
	return c, err
}

// watched gives up an answer that stops in the middle, and counts.
type watched struct {
	http.RoundTripper
	stall time.Duration
	got   *transfer
}

func (w watched) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(r.Context())
	resp, err := w.RoundTripper.RoundTrip(r.WithContext(ctx))
	if err != nil {
		cancel()
		return nil, err
	}
	w.got.answered.Store(true)
	b := &watchedBody{ReadCloser: resp.Body, watched: w}
	if r.Method == http.MethodGet && resp.StatusCode/100 == 2 {
		b.digest = path.Base(asked(r).URL.Path)
		if resp.StatusCode == http.StatusPartialContent {
			_, _ = fmt.Sscanf(resp.Header.Get("Content-Range"), "bytes %d-", &b.at)
		}
		w.got.note(b.digest, 0, b.at+max(resp.ContentLength, 0))
	}
	w.got.open.Add(1)
	b.cancel = sync.OnceFunc(func() {
		cancel()
		w.got.open.Add(-1)
	})
	resp.Body = b
	return resp, nil
}

// asked is the request that a redirected one began with.
func asked(r *http.Request) *http.Request {
	for r.Response != nil && r.Response.Request != nil {
		r = r.Response.Request
	}
	return r
}

type watchedBody struct {
	io.ReadCloser
	watched
	digest string // empty: not counted
	at     int64
	cancel func()
}

func (b *watchedBody) Read(p []byte) (int, error) {
	var stalled atomic.Bool
	t := time.AfterFunc(b.stall, func() {
		stalled.Store(true)
		b.cancel()
	})
	n, err := b.ReadCloser.Read(p)
	t.Stop()
	if b.at += int64(n); b.digest != "" {
		b.got.note(b.digest, b.at, 0)
	}
	if err != nil && stalled.Load() {
		err = fmt.Errorf("%w for %s", errStalled, b.stall)
	}
	return n, err
}

func (b *watchedBody) Close() error {
	b.cancel()
	return b.ReadCloser.Close()
}
