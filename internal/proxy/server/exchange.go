package server

import (
	"errors"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/shoalnet/shoal/internal/proxy/wire"
)

const (
	// statusClientLeft is counted for a client that left before its response. nginx introduced it.
	statusClientLeft = 499
	maxAttempts      = 10                             // replicas that a request is tried at
	challengePath    = "/.well-known/acme-challenge/" // RFC 8555, section 8.3
	maxToken         = 256                            // bytes
)

// exchange is a request and its response.
type exchange struct {
	*Server
	w        http.ResponseWriter
	control  http.ResponseController
	r        *http.Request
	settings *wire.Settings
	begun    time.Time
	client   netip.Addr
	target   string // path and query, as the client encoded them
	route    *route

	upgrade string      // the protocol that the client asks for
	body    *clientBody // nil: the request has none
	held    []byte      // the whole body, if it is small
	resent  bool        // the request was repeated although a replica may have received it

	task    string // of the last attempt
	status  int
	latency time.Duration
	sent    int64 // bytes of the response's body
	err     error // why the last attempt failed
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	x := &exchange{Server: s, w: w, control: *http.NewResponseController(w), r: r, begun: time.Now()}
	x.settings, x.target = s.settings.Load(), r.RequestURI
	if !strings.HasPrefix(x.target, "/") {
		x.target = r.URL.RequestURI()
	}
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // the listeners are TCP's
	x.client = x.settings.Client(from.Addr().Unmap().WithZone(""))
	defer x.record()
	x.handle()
}

// handle answers the request itself, or has a replica do so.
func (x *exchange) handle() {
	r := x.r
	if r.Method == http.MethodConnect {
		x.reply(http.StatusMethodNotAllowed, "CONNECT is not supported")
		return
	}
	// HTTP/2 can carry a method or target that would be several words in HTTP/1.1.
	host, ok := hostOf(r.Host)
	if !ok || !httpguts.ValidHeaderFieldName(r.Method) || !strings.HasPrefix(x.target, "/") ||
		strings.ContainsAny(x.target, " #") {
		x.reply(http.StatusBadRequest, "the method, host or path is invalid")
		return
	}
	path, _, _ := strings.Cut(x.target, "?")
	if x.answerChallenge(host, path) {
		return
	}
	var err error
	switch x.route, err = x.table.find(host, path); {
	case err != nil:
		x.reply(http.StatusBadRequest, err.Error())
	case x.route == nil:
		x.reply(http.StatusNotFound, "no route for this host and path")
	case !x.route.svc.now.Load().Allows(x.settings.Ruled(x.client), x.route.Port):
		x.reply(http.StatusForbidden, "the service doesn't allow this client")
	case r.TLS == nil && !x.route.HTTP:
		x.w.Header().Set("Location", "https://"+host+x.target)
		x.reply(http.StatusPermanentRedirect, "use HTTPS")
	default:
		x.forward()
	}
}

// answerChallenge answers a request of a certificate authority. It leaves challenges that the cluster doesn't know
// to the routes, because a service may order certificates itself.
func (x *exchange) answerChallenge(host, path string) bool {
	token, ok := strings.CutPrefix(path, challengePath)
	if !ok || x.r.Method != http.MethodGet || len(token) > maxToken || len(host) > maxToken {
		return false
	}
	answer := x.cfg.Answer(x.r.Context(), host, token)
	if answer != "" {
		x.write(http.StatusOK, answer)
	}
	return answer != ""
}

// forward sends the request to replicas until one responds.
func (x *exchange) forward() {
	if x.err = x.prepareBody(); x.err != nil {
		x.fail()
		return
	}
	var room [maxAttempts]*member
	tried := room[:0]
	for now := x.begun; len(tried) < maxAttempts; now = time.Now() {
		to := x.route.svc.pick(x.settings.Ruled(x.client), x.route.Port, tried, now)
		if to.member == nil {
			break
		}
		tried = append(tried, to.member)
		if x.attempt(to); x.status != 0 {
			return
		}
		if x.clientFailed() || !x.mayRepeat(x.err) {
			break
		}
	}
	x.fail()
}

// attempt sends the request to one replica, and passes its response on. x.status stays 0 if there is no response.
func (x *exchange) attempt(to choice) {
	defer to.active.Add(-1)
	x.task = to.task
	var failed bool // by the response's own account
	if isGRPC(x.r) {
		failed, x.err = x.sendGRPC(to)
	} else {
		x.err = x.sendHTTP1(to)
	}
	failed = failed || x.status >= http.StatusInternalServerError
	if x.err != nil && x.clientFailed() {
		x.err = errors.Join(errClient, x.err)
	} else {
		x.judge(to.member, failed || x.err != nil)
	}
	if x.err != nil && x.status != 0 && x.status != http.StatusSwitchingProtocols {
		panic(http.ErrAbortHandler) // the client must not take a part for the whole response
	}
}

var errClient = errors.New("the client left or stalled")

// judge counts an attempt for its replica.
func (x *exchange) judge(m *member, failed bool) {
	counts, failures := wire.TaskCounts{Requests: 1}, 0
	if failed {
		counts.Errors, failures = 1, 1
		if errors.Is(x.err, errSilent) || isTimeout(x.err) {
			failures = maxFailures // each further try would delay a request
		}
	}
	x.route.svc.judge(m, failures, x.cfg.Limits.Out)
	x.countsMu.Lock()
	defer x.countsMu.Unlock()
	x.counts.AddTask(x.task, counts)
}

func isTimeout(err error) bool {
	t, ok := errors.AsType[interface {
		error
		Timeout() bool
	}](err)
	return ok && t.Timeout()
}

// clientFailed reports whether the client has left, or has stopped sending or reading.
func (x *exchange) clientFailed() bool {
	return x.clientLeft() || errors.Is(x.err, errClient) || x.body.failure() != nil
}

// clientLeft reports whether the client has closed its connection or stream.
func (x *exchange) clientLeft() bool { return x.r.Context().Err() != nil && !x.body.interrupted() }

// safe reports whether the request has no effect by its method (RFC 9110, section 9.2.1), and can be sent again.
func (x *exchange) safe() bool {
	m := x.r.Method
	return x.body == nil && (m == http.MethodGet || m == http.MethodHead || m == http.MethodOptions)
}

// mayRepeat reports whether the request can be sent again after an error. A safe request that a replica may have
// received is repeated only once, because it may be what crashes replicas.
func (x *exchange) mayRepeat(err error) bool {
	if isUnsent(err) {
		return x.held != nil || !x.body.begun()
	}
	if !x.safe() || x.resent {
		return false
	}
	x.resent = !errors.Is(err, errSilent)
	return true
}

// fail answers a request that no replica has responded to.
func (x *exchange) fail() {
	switch body := x.body.failure(); {
	case errors.Is(body, os.ErrDeadlineExceeded):
		x.reply(http.StatusRequestTimeout, "the request's body didn't arrive in time")
	case x.clientLeft():
		x.status, x.latency = statusClientLeft, time.Since(x.begun)
		panic(http.ErrAbortHandler)
	case body != nil:
		x.reply(http.StatusBadRequest, "the request's body is invalid")
	case x.task == "":
		x.reply(http.StatusServiceUnavailable, "the service has no ready replica")
	default:
		x.reply(http.StatusBadGateway, "no replica of the service responded")
	}
}

// reply sends a response of the proxy's own.
func (x *exchange) reply(status int, why string) { x.write(status, why+"\n") }

func (x *exchange) write(status int, text string) {
	if x.r.ContentLength != 0 && x.r.ProtoMajor == 1 {
		// net/http reads the rest of a short body before it closes the connection.
		x.w.Header().Set("Connection", "close")
		_ = x.control.SetReadDeadline(time.Now().Add(x.cfg.Limits.Header))
	}
	x.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	x.begin(status)
	x.limitWrite()
	n, _ := x.w.Write([]byte(text)) // nobody is left to tell of a failure
	x.sent = int64(n)
}

// begin sends the status and the headers.
func (x *exchange) begin(status int) {
	x.status, x.latency = status, time.Since(x.begun)
	if x.r.ProtoMajor == 1 && (x.retired.Load() || x.body.unfinished()) {
		x.w.Header().Set("Connection", "close")
	}
	x.w.WriteHeader(status)
}

// record counts and logs the request.
func (x *exchange) record() {
	var service, name string
	if x.route != nil {
		service, name = x.route.svc.id, x.route.name
	}
	x.countsMu.Lock()
	x.counts.AddRequest(service, name, x.status, x.latency)
	x.countsMu.Unlock()
	if x.settings.AccessLog {
		x.access.add(x.logEntry())
	}
}
