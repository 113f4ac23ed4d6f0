package control

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/singleflight"

	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/control/internal/relay"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/rpcerr"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	// maxAttachCalls is how many calls about attached containers a node has in progress. Further ones
	// wait on the node, so that its reports stay within the leader's limit of calls.
	maxAttachCalls = 40

	leaderWait    = 10 * time.Second       // default of ForwarderConfig.Wait
	leaderRetry   = 100 * time.Millisecond // between looks
	leaderTimeout = time.Second            // for one manager's answer
)

// ForwarderConfig is what a Forwarder needs.
type ForwarderConfig struct {
	NodeID string
	// Peer is this node among the others.
	Peer *peer.Peer
	// Managers are control addresses to ask, HOST:PORT.
	Managers func() []string
	// Workers returns the IDs of the other workers that this node hears, and AddrOf a node's control address. Both may be nil.
	Workers func() []string
	AddrOf  func(id string) (string, error)
	// NameAt returns the name of the node with a control address, or "". It may be nil.
	NameAt func(addr string) string
	// Wait is for how long a call waits for a leader to be found. 0: 10 s.
	Wait time.Duration
	// Patience returns how long to wait for a manager, or before the next try, instead of the usual
	// time. nil: the usual time.
	Patience func(usual time.Duration) time.Duration
	// Fault returns why this node's manager doesn't run. It may be nil.
	Fault func() error
	Log   *slog.Logger
}

// Forwarder serves the Control service on any node: it answers where the leader
// is here, and passes the call on where it is not. While there is no leader it
// waits for one for a while.
//
// What another node calls goes no further: it would be made in this node's name
// then. Such a node can ask for a connection to the leader instead: see package
// relay. Only a stranger that wants to join is passed on to the leader.
type Forwarder struct {
	cfg       ForwarderConfig
	client    *http.Client
	patient   *http.Client       // in its place on a worker
	search    singleflight.Group // for the leader
	fruitless fruitless
	relay     relay.Server
	workers   relay.Workers
	byID      *http.Client           // calls them
	refusal   atomic.Pointer[string] // why this node and the managers it asked last don't know each other; nil: they do
	removed   atomic.Bool            // a manager said last that this node is no longer in the cluster
	attaching chan struct{}          // one element for each call about attached containers in progress

	mu       sync.Mutex
	manager  *Manager
	handler  http.Handler
	leader   string      // last known, HOST:PORT
	found    string      // by the last search; leader may be forgotten since
	replaced leader.Bell // rings when found changes, and when a new leader calls

	// tenure ends when found changes, and with it the calls that wait for an earlier leader.
	tenure    context.Context
	endTenure context.CancelFunc
}

// NewForwarder makes a Forwarder for a node that is no manager yet.
func NewForwarder(cfg ForwarderConfig) *Forwarder {
	if cfg.Wait == 0 {
		cfg.Wait = leaderWait
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	f := &Forwarder{cfg: cfg, client: cfg.Peer.Managers(), patient: cfg.Peer.PatientManagers(), replaced: make(leader.Bell),
		attaching: make(chan struct{}, maxAttachCalls)}
	f.tenure, f.endTenure = context.WithCancel(context.Background())
	f.relay.Leader, f.relay.Connect = f.relaysTo, cfg.Peer.Connect
	f.workers.Alive, f.byID = cfg.Workers, cfg.Peer.NodesBy(cfg.AddrOf)
	return f
}

// SetManager tells that this node is a manager now, or (nil) no longer.
func (f *Forwarder) SetManager(m *Manager) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.manager, f.handler = m, nil
	if m != nil {
		f.handler = m.Handler()
	}
}

func (f *Forwarder) local() (*Manager, http.Handler) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.manager, f.handler
}

// ServeHTTP implements http.Handler.
func (f *Forwarder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m, h := f.local()
	switch r.URL.Path {
	case peer.LeaderPath:
		f.hearHerald(r)
		f.serveLeader(w, m)
		return
	case peer.RelayPath:
		f.relay.ServeHTTP(w, r)
		return
	case peer.KnockPath:
		f.cfg.Peer.ServeKnock(w, r)
		return
	}
	caller := peer.CallerFrom(r.Context())
	switch {
	case caller.Kind == peer.Worker || caller.Kind == peer.Manager:
		if m == nil || !m.IsLeader() {
			w.Header().Set(leader.NotLeaderHeader, "1")
			_ = connect.NewErrorWriter().Write(w, r, leader.NotLeader())
			return
		}
		h.ServeHTTP(w, r)
		return
	case caller.Kind == peer.Stranger:
		if !f.cfg.Peer.MayTry(caller.Addr) {
			what := "join tokens"
			if peer.Verb(r.URL.Path) == "AcceptInvitation" {
				what = "invitations"
			}
			_ = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeResourceExhausted, fmt.Errorf(
				"too many wrong %s came from %s: wait a few seconds, then try again with the right one", what, caller.Addr)))
			return
		}
		if m == nil {
			_ = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeFailedPrecondition, errors.New("this node is a worker: join through a manager")))
			return
		}
		access.Actor{Name: "unknown", Source: caller.Addr.String()}.Set(r.Header)
		defer func() {
			if answer(w.Header()).wrongToken() {
				f.cfg.Peer.WrongToken(caller.Addr)
			}
		}()
	case m == nil && f.worker() && !peer.Allowed(r.URL.Path, peer.Worker):
		// The managers would say so, too.
		managers := slices.Clone(f.cfg.Managers())
		for i, addr := range managers {
			if at, _ := netip.ParseAddrPort(addr); spec.InMesh(at.Addr()) && f.cfg.NameAt != nil { // nobody logs in there
				managers[i] = cmp.Or(f.cfg.NameAt(addr), addr)
			}
		}
		_ = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("this node is a worker, and this command needs a manager: run it on one of %s", strings.Join(managers, ", "))))
		return
	}
	// The body of a call of this service is one small message: it is kept, to
	// be sent again when a manager says that it does not lead.
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, state.MaxCommand))
	if err != nil {
		_ = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeResourceExhausted, fmt.Errorf("request: %w", err)))
		return
	}
	if calls.Of(r.URL.Path).Has(calls.Attaches) {
		select {
		case f.attaching <- struct{}{}:
			defer func() { <-f.attaching }()
		case <-r.Context().Done():
			return
		}
	}
	r.Header.Del(leader.RequestHeader)
	changes := calls.Changes(r.URL.Path)
	if changes && r.Header.Get(peer.OnceHeader) == "" { // a program that uses Connect directly sends none
		r.Header.Set(peer.OnceHeader, rand.Text())
	}
	if calls.Of(r.URL.Path).Has(calls.Creates) || changes && m != nil {
		r.Header.Set(leader.RequestHeader, spec.NewID())
	}
	start := time.Now()
	var named time.Time  // when the last try has failed at a manager that was named as the leader
	var last, open error // open: why nobody knows whether an earlier try was carried out
	var silent []string
	for {
		m, h := f.local()
		if m != nil && m.IsLeader() {
			f.refusal.Store(nil)
			r.Body = io.NopCloser(bytes.NewReader(body))
			lw := &leaderWriter{ResponseWriter: w, again: again(r)}
			h.ServeHTTP(lw, r)
			if !lw.refused {
				return
			}
			// It lost its office in between, and did nothing, or nothing that can't be done again.
			if lw.open {
				open = errors.New("this manager lost leadership while processing the request")
			}
			clear(w.Header())
		}
		var addr string
		addr, silent = f.findLeader(r.Context(), m)
		if addr == "" && f.removed.Load() {
			w.Header().Set(peer.RemovedHeader, "1")
			_ = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeUnauthenticated, errRemoved))
			return
		}
		if addr != "" {
			sent, err := f.forward(w, r, addr, body)
			if sent {
				return
			}
			var lost *lostError
			if last = err; errors.As(err, &lost) {
				open = err
			}
			f.forget(addr)
			named = time.Now()
		}
		if r.Context().Err() != nil {
			return
		}
		if waitedEnough(f.cfg.Wait, time.Since(start), time.Since(named)) {
			break
		}
		sleep.For(r.Context(), f.patience(leaderRetry))
	}
	if open != nil && !calls.Of(r.URL.Path).Has(calls.NodeRetries) {
		_ = connect.NewErrorWriter().Write(w, r, leader.LeftOpen(open))
		return
	}
	msg := fmt.Errorf("the cluster has no leader: check that most managers are running and can reach each other")
	if m, _ := f.local(); m == nil && f.cfg.Fault != nil {
		if err := f.cfg.Fault(); err != nil {
			msg = fmt.Errorf("the cluster has no leader: %w", err)
		}
	} else if m != nil && m.DiskErr() != nil {
		msg = fmt.Errorf("the cluster has no leader, and this manager can't write its log: %w: free some space or inodes in %s, or repair its disk",
			m.DiskErr(), m.cfg.DataDir)
	}
	if len(silent) > 0 {
		msg = fmt.Errorf("%w; unreachable: %s", msg, strings.Join(silent, ", "))
	}
	if r := f.Refusal(); r != "" && last == nil {
		last = errors.New(r)
	}
	if last != nil {
		msg = fmt.Errorf("%w (%w)", msg, last)
	}
	none := connect.NewError(connect.CodeUnavailable, msg)
	none.Meta().Set(peer.NoLeaderHeader, "1")
	_ = connect.NewErrorWriter().Write(w, r, none)
}

// waitedEnough reports whether a call gives up on a leader. While the managers still name one that hangs, and during the
// election that follows, the call waits up to twice its usual time. That outlasts their patience with a slow leader.
func waitedEnough(usual, waited, sinceNamed time.Duration) bool {
	return waited > 2*usual || waited > usual && sinceNamed > usual/2
}

// worker tells whether this node's certificate is a worker's.
func (f *Forwarder) worker() bool {
	info, ok := f.cfg.Peer.Credentials().Info()
	return ok && info.Role == spec.RoleWorker
}

// do sends a request to a manager.
func (f *Forwarder) do(r *http.Request) (*http.Response, error) {
	r = f.withRelays(r)
	if f.worker() {
		return f.patient.Do(r)
	}
	return f.client.Do(r)
}

// patience applies ForwarderConfig.Patience on workers. Managers are few, and users wait for them.
func (f *Forwarder) patience(usual time.Duration) time.Duration {
	if f.cfg.Patience == nil || !f.worker() {
		return usual
	}
	return f.cfg.Patience(usual)
}

// Replaced returns a channel that is closed when the managers name another leader than they did last, or a new
// leader calls.
func (f *Forwarder) Replaced() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.replaced
}

// answer is an answer's header, or its trailer.
type answer http.Header

func (a answer) wrongToken() bool {
	for _, k := range []string{leader.WrongTokenHeader, "Trailer-" + leader.WrongTokenHeader, http.TrailerPrefix + leader.WrongTokenHeader} {
		if http.Header(a).Get(k) != "" {
			return true
		}
	}
	return false
}

// leaderWriter holds back an answer that says "ask another" and, where a call may be
// made again, one that leaves open what it did.
type leaderWriter struct {
	http.ResponseWriter
	again                bool
	begun, refused, open bool
}

func (w *leaderWriter) WriteHeader(code int) {
	if !w.begun {
		w.begun, w.open = true, w.again && w.Header().Get(peer.LeftOpenHeader) != ""
		w.refused = w.open || w.Header().Get(leader.NotLeaderHeader) != ""
	}
	if !w.refused {
		w.ResponseWriter.WriteHeader(code)
	}
}

func (w *leaderWriter) Write(b []byte) (int, error) {
	if !w.begun {
		w.WriteHeader(http.StatusOK)
	}
	if w.refused {
		return len(b), nil
	}
	return w.ResponseWriter.Write(b)
}

// Flush implements http.Flusher, for streams.
func (w *leaderWriter) Flush() {
	if !w.begun {
		w.WriteHeader(http.StatusOK)
	}
	if !w.refused {
		_ = http.NewResponseController(w.ResponseWriter).Flush()
	}
}

func (f *Forwarder) forget(addr string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leader == addr {
		f.leader = ""
	}
}

// follow has the next calls go to a leader.
func (f *Forwarder) follow(leader string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.found != leader {
		f.replaced.Ring()
		f.endTenure()
		f.tenure, f.endTenure = context.WithCancel(context.Background())
	}
	f.leader, f.found = leader, leader
}

// hearHerald follows a manager that says it is the new leader. A search trusts any manager's word, too. If the word
// is outdated, the next call is refused and starts a search.
func (f *Forwarder) hearHerald(r *http.Request) {
	leader := r.Header.Get(leaderHeader)
	if _, err := netip.ParseAddrPort(leader); err != nil || peer.CallerFrom(r.Context()).Kind != peer.Manager {
		return
	}
	if m, _ := f.local(); m == nil {
		f.follow(leader)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.replaced.Ring() // Raft tells a manager where the leader is
}

// whenFound calls replaced once a node without a manager follows another leader than the one at addr, unless stop
// was called.
func (f *Forwarder) whenFound(addr string, replaced func()) (stop func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.found != "" && f.found != addr {
		replaced()
		return func() {}
	}
	end := context.AfterFunc(f.tenure, replaced)
	return func() { end() }
}

// serveLeader tells who leads, in text: the control address, or nothing.
func (f *Forwarder) serveLeader(w http.ResponseWriter, m *Manager) {
	w.Header().Set("Content-Type", "text/plain")
	if m == nil {
		return
	}
	if _, addr := m.Leader(); addr != "" {
		_, _ = io.WriteString(w, addr)
	}
}

// olderLeader refuses a call that this build knows and the leader's does not.
func (f *Forwarder) olderLeader(path, addr string) error {
	what := peer.Verb(path)
	var level int
	var behind state.Laggards
	if m, _ := f.local(); m != nil {
		m.fsm.read(func(s *state.State) { level, behind = s.Level(), s.Behind(state.Level) })
	}
	err := fmt.Errorf("the leader at %s runs an older version, which doesn't support %s: upgrade Shoal there ('shoal node ls -o wide' shows the versions)", addr, what)
	if len(behind) > 0 {
		err = fmt.Errorf("the leader at %s runs an older version, which doesn't support %s; this node has feature level %d, and the cluster is at level %d, as %s: upgrade shoal there", addr, what, state.Level, level, behind)
	}
	return rpcerr.New(connect.CodeFailedPrecondition, cause.Wrap(cause.New(cause.OlderVersion), err))
}

// findLeader returns the leader's address. If no manager knows it, the address is empty, and
// silent lists the managers that didn't respond.
func (f *Forwarder) findLeader(ctx context.Context, m *Manager) (leader string, silent []string) {
	if m != nil {
		if id, addr := m.Leader(); addr != "" && id != f.cfg.NodeID {
			f.refusal.Store(nil) // it leads this node: they know each other
			return addr, nil
		}
	}
	f.mu.Lock()
	known := f.leader
	f.mu.Unlock()
	if known != "" {
		return known, nil
	}
	managers := f.cfg.Managers()
	if silent, ok := f.fruitless.recent(time.Now(), managers); ok {
		return "", silent
	}
	// One search for all calls that wait: each would make its own connections to each manager.
	type found struct {
		leader string
		silent []string
	}
	v, _, _ := f.search.Do("", func() (any, error) {
		leader, silent := f.askManagers(context.WithoutCancel(ctx))
		f.fruitless.note(time.Now(), leader, managers, silent)
		return found{leader, silent}, nil
	})
	result, _ := v.(found)
	return result.leader, result.silent
}

// askManagers is findLeader for a node that doesn't know the leader.
func (f *Forwarder) askManagers(ctx context.Context) (leader string, silent []string) {
	// All at once: the first may be down.
	managers := f.cfg.Managers()
	ctx, cancel := context.WithTimeout(ctx, f.patience(leaderTimeout))
	defer cancel()
	type said struct {
		addr, leader string
		err          error
	}
	answers := make(chan said, len(managers))
	for _, a := range managers {
		go func() {
			l, err := f.askLeader(ctx, a)
			answers <- said{a, l, err}
		}()
	}
	for range managers {
		a := <-answers
		if errors.Is(a.err, errRemoved) {
			f.removed.Store(true)
		}
		if a.leader != "" {
			f.removed.Store(false)
			f.follow(a.leader)
			return a.leader, nil
		}
		if a.err != nil {
			silent = append(silent, a.addr)
		}
	}
	slices.Sort(silent)
	return "", silent
}

// noteRefusal keeps why a handshake with a manager failed: unlike one that is down,
// it will not pass by itself.
func (f *Forwarder) noteRefusal(err error) {
	if !peer.IsRefusal(err) {
		return
	}
	text := err.Error()
	var ue *url.Error
	if errors.As(err, &ue) {
		text = ue.Err.Error()
	}
	if was := f.refusal.Swap(&text); was == nil {
		f.cfg.Log.Warn("this node and the managers reject each other's certificates", "error", text)
	}
}

// Refusal is why this node and the managers that it asked last don't know each
// other by their certificates; "" when they do, or none answers at all.
func (f *Forwarder) Refusal() string {
	if p := f.refusal.Load(); p != nil {
		return *p
	}
	return ""
}

// errRemoved is what a manager says to a node that is no longer in the cluster.
var errRemoved = errors.New("this node was removed from the cluster")

// askLeader asks a manager who leads; "" when it does not know.
func (f *Forwarder) askLeader(ctx context.Context, addr string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+peer.LeaderPath, nil)
	if err != nil {
		return "", err
	}
	resp, err := f.do(req)
	if err != nil {
		f.noteRefusal(err)
		return "", err
	}
	defer resp.Body.Close()
	f.refusal.Store(nil)
	if resp.Header.Get(peer.RemovedHeader) != "" {
		return "", errRemoved
	}
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("manager %s doesn't know the leader: %s", addr, resp.Status)
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, 256))
	if err != nil {
		return "", err
	}
	if _, err := netip.ParseAddrPort(string(b)); err != nil {
		return "", nil
	}
	return string(b), nil
}

// again tells whether a call whose end is not known may be made again.
func again(r *http.Request) bool {
	return calls.Of(r.URL.Path).Has(calls.NodeRetries) || r.Header.Get(leader.RequestHeader) != ""
}

// lostError is a call that was sent, and whose answer was lost.
type lostError struct{ error }

func (e *lostError) Unwrap() error { return e.error }

// whenReplaced calls replaced once a manager follows another leader than the one at addr, unless stop
// was called. A connection to a machine that has vanished takes seconds longer to fail.
func whenReplaced(ctx context.Context, m *Manager, addr string, replaced func()) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	go func() {
		for sleep.For(ctx, leaderRetry) {
			if _, now := m.Leader(); now != "" && now != addr {
				replaced()
				return
			}
		}
	}()
	return stop
}

// readWhole reads an answer into memory. If the leader dies in the middle of it, the call can then still be repeated.
func readWhole(resp *http.Response) error {
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return err
}

// forward passes a call on. It returns false when nothing was done and nothing
// was answered, so that another may be asked.
func (f *Forwarder) forward(w http.ResponseWriter, r *http.Request, addr string, body []byte) (sent bool, err error) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, r.Method, "http://"+addr+r.URL.RequestURI(), bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	for k, v := range r.Header {
		if !slices.Contains([]string{"Connection", "Te", "Transfer-Encoding", "Content-Length", "Keep-Alive", "Upgrade"}, k) {
			req.Header[k] = v
		}
	}
	answered := func() {}
	if m, _ := f.local(); m != nil && again(r) {
		answered = whenReplaced(ctx, m, addr, cancel)
	} else if again(r) {
		answered = f.whenFound(addr, cancel)
	}
	resp, err := f.do(req)
	if err == nil && (calls.Changes(r.URL.Path) || r.Header.Get(leader.RequestHeader) != "") {
		err = readWhole(resp)
	}
	if answered(); err != nil {
		// A connection that was never made has carried nothing.
		var handshake *peer.HandshakeError
		var dial *net.OpError
		notSent := errors.As(err, &handshake) || errors.As(err, &dial) && dial.Op == "dial"
		if notSent {
			return false, fmt.Errorf("manager %s: %w", addr, err)
		}
		if again(r) {
			return false, &lostError{fmt.Errorf("manager %s: %w", addr, err)}
		}
		lost := connect.NewError(connect.CodeUnavailable,
			fmt.Errorf("lost the connection to the leader at %s during the request, so the change may or may not have been made: check before you repeat it: %w", addr, err))
		lost.Meta().Set(peer.UnknownHeader, "1")
		_ = connect.NewErrorWriter().Write(w, r, lost)
		return true, nil
	}
	defer resp.Body.Close()
	if resp.Header.Get(leader.NotLeaderHeader) != "" {
		return false, fmt.Errorf("manager %s is not the leader", addr)
	}
	if resp.Header.Get(peer.LeftOpenHeader) != "" && again(r) {
		return false, &lostError{fmt.Errorf("manager %s lost leadership while processing the request", addr)}
	}
	if resp.StatusCode == http.StatusNotImplemented {
		// This node would not have passed on what it does not know itself. (404 is the
		// status of an answer, too: that there is no such thing.)
		_ = connect.NewErrorWriter().Write(w, r, f.olderLeader(r.URL.Path, addr))
		return true, nil
	}
	h := w.Header()
	for k, v := range resp.Header {
		h[k] = v
	}
	defer func() {
		for k, v := range resp.Trailer {
			h[http.TrailerPrefix+k] = v
		}
	}()
	w.WriteHeader(resp.StatusCode)
	rc := http.NewResponseController(w)
	_ = rc.Flush() // a stream's header is news by itself: see Events
	buf := make([]byte, 32<<10)
	for {
		n, rerr := resp.Body.Read(buf)
		if n > 0 {
			if _, err := w.Write(buf[:n]); err != nil {
				return true, nil
			}
			_ = rc.Flush()
		}
		if rerr == io.EOF {
			return true, nil
		}
		if rerr != nil {
			// The answer has begun: cutting it is all that can be said.
			panic(http.ErrAbortHandler)
		}
	}
}
