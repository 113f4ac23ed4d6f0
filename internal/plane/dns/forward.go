package dns

import (
	"context"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	mdns "github.com/miekg/dns"
	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"
)

// Times and sizes of forwarding.
const (
	// forwardTimeout bounds one question: below the 5 s after which a stub
	// resolver asks again (resolv.conf(5), RES_TIMEOUT).
	forwardTimeout = 4500 * time.Millisecond
	// tcpTimeout bounds asking again by TCP for what was cut short: that is then
	// better than nothing.
	tcpTimeout = 2 * time.Second
	// maxSockets bounds the sockets by which resolvers are asked; half of what
	// the process may open is the bound where that is less (RLIMIT_NOFILE).
	maxSockets = 12288
	// maxForged is the number of answers to another question than ours after
	// which a resolver is asked by TCP (RFC 5452 section 9.2 counts them so).
	maxForged = 3

	cacheSize      = 16384           // answers
	maxTTL         = time.Hour       // of a cached answer, whatever its records say
	maxNegativeTTL = 5 * time.Minute // RFC 2308 section 5 allows 3 h; a name that comes to be should be seen
	maxCached      = 8192            // bytes of one answer
	// What a later resolver says for one that fails is kept for this long at most, and
	// that there is no such name not at all: the one that fails may know better.
	maxPassedTTL = 5 * time.Second
	maxChain     = 32 // aliases that are out of order

	// Stale answers (RFC 8767 section 5): one is given when resolvers take longer
	// than the client response timer, at once for the failure recheck timer after
	// they failed, and says that it is good for so long.
	stalePatience = 1800 * time.Millisecond
	staleRecheck  = 30 * time.Second
	staleTTL      = 30 // seconds
	// plainTime is for how long a resolver that rejects EDNS0 is asked without, and one
	// that changes the case of names for them as they were typed.
	plainTime = 10 * time.Minute
)

// upstreams are whom to ask.
type upstreams struct {
	servers   []netip.AddrPort
	netns     string // namespace to ask from; "": the node's
	who       *asking
	beside    *Asker    // whose Beside is asked first; nil: none
	otherwise *mdns.Msg // the answer if that fails and there are no servers
	empty     *mdns.Msg // the Zone's answer, if it has the name but not the record

	undescribed bool // nobody is asked: the query waits for the asker's project
}

// key identifies them in the cache: others may know other names.
func (u *upstreams) key() string {
	b := append(make([]byte, 0, len(u.netns)+24*len(u.servers)), u.netns...)
	for _, s := range u.servers {
		b = s.AppendTo(append(b, ' '))
	}
	return string(b)
}

// forwarder asks resolvers and keeps what they say.
type forwarder struct {
	cfg     Config
	cache   *lru.Cache[string, *cached]
	flight  singleflight.Group
	sockets *turns
	turns   *turns // to send
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	metrics *metrics

	mu     sync.Mutex
	closed bool
	health map[serverKey]*health
}

// cached is an answer and when it ends. msg is never changed.
type cached struct {
	msg     *mdns.Msg
	stored  time.Time
	expires time.Time
	failed  time.Time // the last time that no resolver had a newer one; guarded by forwarder.mu
}

func newForwarder(cfg Config) *forwarder {
	c, err := lru.New[string, *cached](cacheSize)
	if err != nil {
		panic(err) // only for a size that is not positive
	}
	ctx, cancel := context.WithCancel(context.Background())
	// Few queries are sent at a time. The thousands that one task may ask at once would
	// otherwise take every processor from the queries that are answered here.
	senders, sockets := max(1, runtime.GOMAXPROCS(0)/2), socketLimit()
	return &forwarder{cfg: cfg, cache: c, sockets: newTurns(sockets, sockets), turns: newTurns(senders, senders), ctx: ctx, cancel: cancel, health: map[serverKey]*health{}}
}

// socketLimit is the number of sockets that may be open to resolvers.
func socketLimit() int {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil {
		return 1024
	}
	return int(max(16, min(maxSockets, l.Cur/2)))
}

func (f *forwarder) close() {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	f.cancel()
	f.wg.Wait()
}

// answer returns the answer to req from the cache or from resolvers, and which of
// these (fromCache, …); SERVFAIL if there is none.
func (f *forwarder) answer(ctx context.Context, up *upstreams, req *mdns.Msg) (*mdns.Msg, int) {
	q := req.Question[0]
	do := false
	if o := req.IsEdns0(); o != nil {
		do = o.Do()
	}
	key := cacheKey(up.key(), q, do, req.CheckingDisabled)
	now := time.Now()
	have, ok := f.cache.Get(key)
	if ok && now.Before(have.expires) {
		return have.reply(req, now, 0), fromCache
	}
	stale := ok && f.cfg.Stale > 0 && now.Before(have.expires.Add(f.cfg.Stale))
	var patience <-chan time.Time
	if stale {
		if f.failedLately(have, now) {
			return have.reply(req, now, staleTTL), fromStale
		}
		t := time.NewTimer(stalePatience)
		defer t.Stop()
		patience = t.C
	}
	ch := f.flight.DoChan(key, func() (any, error) {
		if !f.begin() {
			return nil, context.Canceled
		}
		defer f.wg.Done()
		fctx, cancel := context.WithTimeout(f.ctx, forwardTimeout)
		defer cancel()
		return f.ask(fctx, up, key, q, do, req.CheckingDisabled)
	})
	var got *cached
	select {
	case r := <-ch:
		if r.Err == nil {
			got = r.Val.(*cached)
		} else {
			f.cfg.Log.Debug("name server: no resolver responds", "name", q.Name, "error", r.Err)
		}
	case <-patience: // the flight goes on, and its answer is kept
	case <-ctx.Done():
	}
	switch {
	case got != nil && (got.msg.Rcode == mdns.RcodeSuccess || got.msg.Rcode == mdns.RcodeNameError):
		return got.reply(req, time.Now(), 0), fromUpstream
	case stale:
		f.mu.Lock()
		have.failed = time.Now()
		f.mu.Unlock()
		return have.reply(req, now, staleTTL), fromStale
	case got != nil:
		return got.reply(req, time.Now(), 0), fromUpstream
	}
	return failure(req, mdns.RcodeServerFailure), fromUpstream
}

// failedLately tells whether it is too early to ask again for what is stale.
func (f *forwarder) failedLately(c *cached, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return now.Before(c.failed.Add(staleRecheck))
}

func (f *forwarder) begin() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return false
	}
	f.wg.Add(1)
	return true
}

func cacheKey(up string, q mdns.Question, do, cd bool) string {
	flags := byte(0)
	if do {
		flags |= 1
	}
	if cd {
		flags |= 2
	}
	var b strings.Builder
	b.Grow(len(up) + len(q.Name) + 4)
	b.WriteString(lower(q.Name))
	b.Write([]byte{0, flags, byte(q.Qtype >> 8), byte(q.Qtype)})
	b.WriteString(up)
	return b.String()
}

// reply makes the cached answer one to req: its ID, its spelling of the name,
// its EDNS, and what is left of the records' time; or ttl seconds, if not 0.
func (c *cached) reply(req *mdns.Msg, now time.Time, ttl uint32) *mdns.Msg {
	m := c.msg.Copy()
	age := uint32(max(0, now.Sub(c.stored)) / time.Second)
	name := req.Question[0].Name
	asked := c.msg.Question[0].Name
	for _, section := range [][]mdns.RR{m.Answer, m.Ns, m.Extra} {
		for _, rr := range section {
			h := rr.Header()
			if h.Rrtype == mdns.TypeOPT {
				continue
			}
			switch {
			case ttl > 0:
				h.Ttl = ttl
			case h.Ttl > age:
				h.Ttl -= age
			default:
				h.Ttl = 0
			}
			if strings.EqualFold(h.Name, asked) {
				h.Name = name
			}
		}
	}
	m.Id, m.Question, m.RecursionDesired, m.RecursionAvailable = req.Id, req.Question, req.RecursionDesired, true
	m.CheckingDisabled, m.Authoritative = req.CheckingDisabled, false
	m.Extra = slices.DeleteFunc(m.Extra, func(rr mdns.RR) bool { return rr.Header().Rrtype == mdns.TypeOPT })
	o := req.IsEdns0()
	if o != nil {
		m.SetEdns0(advertisedUDP, o.Do())
	} else if m.Rcode > 0xf {
		m.Rcode = mdns.RcodeServerFailure // an extended rcode needs EDNS to be told
	}
	if o == nil || !o.Do() {
		// RFC 6840 section 5.7: AD is for who asks for it.
		m.AuthenticatedData = m.AuthenticatedData && req.AuthenticatedData
	}
	return m
}

// ask asks resolvers, and keeps the answer for as long as it says.
func (f *forwarder) ask(ctx context.Context, up *upstreams, key string, q mdns.Question, do, cd bool) (*cached, error) {
	m, passed, err := f.askAll(ctx, up, q, do, cd, func(m *mdns.Msg) { f.keep(key, m, false) })
	if err != nil {
		return nil, err
	}
	return f.keep(key, m, passed), nil
}

// keep puts an answer into the cache, if it may be kept. passed: resolvers that come
// before the one that gave it have failed.
func (f *forwarder) keep(key string, m *mdns.Msg, passed bool) *cached {
	ttl := lifetime(m)
	if passed {
		ttl = min(ttl, maxPassedTTL)
		if !answers(m) {
			ttl = 0
		}
	}
	// Nobody else may keep it for longer. RFC 2308 section 5: the SOA record of a
	// negative answer ends with it.
	for _, rr := range slices.Concat(m.Answer, m.Ns) {
		if h := rr.Header(); passed || h.Rrtype == mdns.TypeSOA && !answers(m) && ttl > 0 {
			h.Ttl = min(h.Ttl, uint32(ttl/time.Second))
		}
	}
	now := time.Now()
	c := &cached{msg: m, stored: now}
	if ttl > 0 && m.Len() <= maxCached {
		c.expires = now.Add(ttl)
		f.cache.Add(key, c)
	}
	return c
}

// lifetime is for how long an answer may be kept: the least of its records'
// (RFC 2181 section 5.2), or what the SOA record of a negative one says
// (RFC 2308 section 5: without one it is not kept).
func lifetime(m *mdns.Msg) time.Duration {
	if m.Truncated || m.Rcode != mdns.RcodeSuccess && m.Rcode != mdns.RcodeNameError {
		return 0
	}
	if len(m.Answer) > 0 && m.Rcode == mdns.RcodeSuccess && answers(m) {
		ttl := maxTTL
		for _, rr := range m.Answer {
			ttl = min(ttl, seconds(rr.Header().Ttl))
		}
		return ttl
	}
	for _, rr := range m.Ns {
		if s, ok := rr.(*mdns.SOA); ok {
			ttl := min(maxNegativeTTL, seconds(s.Minttl), seconds(s.Hdr.Ttl))
			for _, rr := range m.Answer { // a CNAME that leads to nothing
				ttl = min(ttl, seconds(rr.Header().Ttl))
			}
			return ttl
		}
	}
	return 0
}

// seconds is a TTL; one with the first bit set is none (RFC 2181 section 8).
func seconds(ttl uint32) time.Duration {
	if ttl > 1<<31-1 {
		return 0
	}
	return time.Duration(ttl) * time.Second
}

// answers tells whether m holds what was asked for, beside aliases.
func answers(m *mdns.Msg) bool {
	t := m.Question[0].Qtype
	return t == mdns.TypeANY || slices.ContainsFunc(m.Answer, func(rr mdns.RR) bool { return rr.Header().Rrtype == t })
}
