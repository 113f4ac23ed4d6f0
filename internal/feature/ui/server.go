package ui

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"mime"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
)

const (
	maxBody    = 64 << 10
	maxStreams = 200 // of all browsers
)

// askTimeout bounds a question to the cluster. Only a test changes it.
var askTimeout = 20 * time.Second

//go:embed dist
var dist embed.FS

// Config is what a Server needs.
type Config struct {
	Client *client.Client
	// As returns a client that acts as a user, by the IDs of the user and of a key. Without a user it has
	// full rights, and the audit log has its calls under name. nil: Client makes all calls.
	As func(user, key, name, source string) *client.Client
	// Hosts are the names by which browsers reach the page, besides addresses and localhost. Without
	// TLS, others are rejected: a page elsewhere could give its own name this server's address.
	Hosts []string
	TLS   TLS
	Log   *slog.Logger // nil: none
}

// Server serves the page. Create it with [New], and end it with Close.
type Server struct {
	cfg      Config
	sessions *sessions
	mux      *http.ServeMux
	streams  chan struct{}
	ctx      context.Context
	stop     context.CancelFunc
	wg       sync.WaitGroup

	hours   shared[*lastHour]
	kernels shared[*kernels]
	flows   shared[*traffic]

	routeLists shared[*routeList] // by service

	usages     shared[*usage]
	stackLists shared[*listing[*stackRow]]
	copies     shared[[]volumeRow]
	audits     shared[[]auditRow]
	logins     shared[struct{}]

	user atomic.Pointer[shoalv1.User] // whom cfg.Client acts as; nil: it has full rights

	mu       sync.Mutex
	feed     *feed // nil: nobody looks
	children map[seat]*child
}

// New returns a Server. It asks the cluster nothing until somebody looks.
func New(cfg Config) *Server {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	s := &Server{cfg: cfg, streams: make(chan struct{}, maxStreams), mux: http.NewServeMux()}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.sessions = newSessions(func(ctx context.Context, scope Scope) (string, error) {
		ctx, cancel := context.WithTimeout(ctx, nodeWait)
		defer cancel()
		if err := CheckManager(ctx, cfg.Client); err != nil {
			return "", err
		}
		return Token(ctx, cfg.Client, scope)
	})
	if cfg.As != nil {
		s.sessions.personal = s.checkPersonal
	}
	s.mux.HandleFunc("/", s.static)
	s.mux.HandleFunc("POST /api/session", s.signIn)
	s.mux.HandleFunc("GET /api/session", s.signed((*Server).showSession))
	s.mux.HandleFunc("DELETE /api/session", s.signed((*Server).signOut))
	s.mux.HandleFunc("GET /api/live", s.stream((*Server).live))
	s.mux.HandleFunc("GET /api/services/{id}", s.signed((*Server).service))
	s.mux.HandleFunc("GET /api/services/{id}/logs", s.stream((*Server).logs))
	s.mux.HandleFunc("GET /api/services/{id}/backends", s.signed((*Server).backends))
	s.mux.HandleFunc("GET /api/services/{id}/requests", s.signed((*Server).requests))
	s.mux.HandleFunc("GET /api/addresses", s.signed((*Server).addresses))
	s.mux.HandleFunc("GET /api/routes", s.signed((*Server).routes))
	s.mux.HandleFunc("GET /api/traffic", s.signed((*Server).traffic))
	s.mux.HandleFunc("GET /api/trace", s.signed((*Server).trace))
	s.mux.HandleFunc("GET /api/usage", s.signed((*Server).usage))
	s.mux.HandleFunc("GET /api/stacks", s.signed((*Server).stacks))
	s.mux.HandleFunc("GET /api/volumes", s.signed((*Server).volumes))
	s.mux.HandleFunc("GET /api/audit", s.signed((*Server).audit))
	s.mux.HandleFunc("POST /api/plan", s.full((*Server).plan))
	s.mux.HandleFunc("POST /api/apply", s.full((*Server).apply))
	s.mux.HandleFunc("/api/", func(w http.ResponseWriter, _ *http.Request) {
		fail(w, http.StatusNotFound, "no such call: the web UI and the agent may have different versions: reload the page")
	})
	return s
}

// Close ends all streams, and what reads the cluster.
func (s *Server) Close() {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	s.wg.Wait()
}

// Code returns a code that signs in once, with full access. The page takes it from the fragment of
// its address, which browsers don't send: /#code=CODE.
func (s *Server) Code() string { return s.sessions.code() }

// ServeHTTP implements [http.Handler].
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; manifest-src 'self'; "+
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	if r.TLS == nil && !s.knownHost(r.Host) {
		fail(w, http.StatusMisdirectedRequest, "this page isn't served as "+r.Host+": open it by an IP address or as localhost, or add the name with 'shoal agent --ui-host'")
		return
	}
	if !sameOrigin(r) {
		fail(w, http.StatusForbidden, "requests of other sites are rejected")
		return
	}
	s.mux.ServeHTTP(w, r)
}

// knownHost reports whether a browser that reached this server by the name can be trusted to know
// it: see [Config.Hosts].
func (s *Server) knownHost(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	host = strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	return host == "localhost" || slices.ContainsFunc(s.cfg.Hosts, func(h string) bool { return strings.EqualFold(h, host) })
}

// sameOrigin reports whether a request comes from the page itself, or from no page at all. The page
// itself can be opened from anywhere.
func sameOrigin(r *http.Request) bool {
	if o := r.Header.Get("Origin"); o != "" {
		if u, err := url.Parse(o); err != nil || !strings.EqualFold(u.Host, r.Host) {
			return false
		}
	}
	site := r.Header.Get("Sec-Fetch-Site")
	return site == "" || site == "same-origin" || site == "none" || r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Method == http.MethodGet && !strings.HasPrefix(r.URL.Path, "/api/")
}

// static serves the embedded page.
func (s *Server) static(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		fail(w, http.StatusMethodNotAllowed, "this page can only be read")
		return
	}
	name := strings.TrimPrefix(path.Clean(r.URL.Path), "/")
	if name == "" {
		name = "index.html"
	}
	b, err := fs.ReadFile(dist, "dist/"+name)
	if err != nil || name == sumFile {
		fail(w, http.StatusNotFound, "no such page")
		return
	}
	w.Header().Set("Content-Type", mime.TypeByExtension(path.Ext(name)))
	_, _ = w.Write(b)
}

// sumFile has the digest of the source that the page was made of.
const sumFile = "source.sum"

func cookie(r *http.Request, value string, age int) *http.Cookie {
	return &http.Cookie{Name: cookieName(r.Host), Value: value, Path: "/api/", MaxAge: age, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https:")} // a proxy may do TLS
}

func (s *Server) signIn(w http.ResponseWriter, r *http.Request) {
	var in struct{ Token, Code string }
	if !read(w, r, &in) {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	id, ses, err := s.sessions.enter(ctx, in.Token, in.Code)
	switch {
	case errors.Is(err, errMany):
		fail(w, http.StatusTooManyRequests, err.Error())
	case errors.Is(err, errToken), errors.Is(err, errCode), errors.Is(err, errJoin),
		errors.Is(err, errPersonal), errors.Is(err, errNoUsers):
		fail(w, http.StatusUnauthorized, err.Error())
	case err != nil:
		fail(w, http.StatusServiceUnavailable, "the token can't be checked: "+client.Message(err)+"; 'shoal ui' on a manager needs no token")
	default:
		http.SetCookie(w, cookie(r, id, int(sessionLife.Seconds())))
		own, done := s.serverOf(ses, r)
		defer done()
		out := own.describe(ses)
		out.Key = ses.key
		_ = reply(w, out)
	}
}

func (s *Server) signOut(w http.ResponseWriter, r *http.Request, _ *session) error {
	s.sessions.drop(r)
	http.SetCookie(w, cookie(r, "", -1))
	return reply(w, struct{}{})
}

// handler answers a call. It gets the Server whose client has the session's rights.
type handler func(*Server, http.ResponseWriter, *http.Request, *session) error

// signed wraps a call that only somebody who signed in can make.
func (s *Server) signed(fn handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ses := s.sessions.of(r)
		if ses == nil {
			fail(w, http.StatusUnauthorized, "sign in first")
			return
		}
		own, done := s.serverOf(ses, r)
		defer done()
		if err := fn(own, w, r, ses); err != nil && r.Context().Err() == nil {
			failed(w, err)
		}
	}
}

// full wraps a call that changes something. Plans count, too: they ask registries.
func (s *Server) full(fn handler) http.HandlerFunc {
	return s.signed(func(own *Server, w http.ResponseWriter, r *http.Request, ses *session) error {
		if ses.scope != Full {
			fail(w, http.StatusForbidden, "you signed in with a read-only token: 'shoal token ui' prints one that can change things")
			return nil
		}
		if own.describe(ses).Scope != Full {
			return denied("your role changes nothing: ask an admin for the role deploy")
		}
		return fn(own, w, r, ses)
	})
}

// stream wraps a call that lasts as long as its browser looks.
func (s *Server) stream(fn handler) http.HandlerFunc {
	return s.signed(func(own *Server, w http.ResponseWriter, r *http.Request, ses *session) error {
		select {
		case s.streams <- struct{}{}:
			defer func() { <-s.streams }()
			return fn(own, w, r, ses)
		default:
			fail(w, http.StatusServiceUnavailable, "too many browsers look at this page: close some, or use another manager")
			return nil
		}
	})
}

// failed answers with an error of the cluster.
func failed(w http.ResponseWriter, err error) {
	code := http.StatusBadGateway
	switch connect.CodeOf(err) {
	case connect.CodeNotFound:
		code = http.StatusNotFound
	case connect.CodeInvalidArgument, connect.CodeFailedPrecondition, connect.CodeAlreadyExists:
		code = http.StatusUnprocessableEntity
	case connect.CodePermissionDenied:
		code = http.StatusForbidden
	case connect.CodeUnauthenticated:
		code = http.StatusUnauthorized
	case connect.CodeAborted:
		code = http.StatusConflict
	case connect.CodeDeadlineExceeded:
		fail(w, http.StatusGatewayTimeout, "the managers didn't answer in time: 'shoal doctor' tells why")
		return
	case connect.CodeUnavailable:
		code = http.StatusServiceUnavailable
	}
	var bad *badRequestError
	if errors.As(err, &bad) {
		code = http.StatusBadRequest
	}
	fail(w, code, client.Message(err))
}

// badRequestError is a mistake in a request.
type badRequestError struct{ text string }

func (e *badRequestError) Error() string { return e.text }

func fail(w http.ResponseWriter, code int, text string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": text})
}

func reply(w http.ResponseWriter, v any) error {
	w.Header().Set("Content-Type", "application/json")
	return json.NewEncoder(w).Encode(v)
}

// read reads a request's JSON. Without it, it answers with an error and returns false.
func read(w http.ResponseWriter, r *http.Request, into any) bool {
	if t, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || t != "application/json" {
		fail(w, http.StatusUnsupportedMediaType, "the request's Content-Type has to be application/json")
		return false
	}
	b, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err != nil {
		fail(w, http.StatusRequestEntityTooLarge, "the request is larger than 64 KiB, or was cut")
		return false
	}
	if err := json.Unmarshal(b, into); err != nil {
		fail(w, http.StatusBadRequest, "the request isn't valid JSON")
		return false
	}
	return true
}
