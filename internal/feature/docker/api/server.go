// Package api serves Docker's API on a unix socket, for the docker command and for tools
// that know a Swarm. Its calls reach the managers by package client, as those of every other
// user do.
package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/shoalnet/shoal/internal/api/client"
)

// The versions of Docker's API that are served.
const (
	maxVersion = "1.47"
	minVersion = "1.24"
)

// engineVersion is what tools compare: the last Docker whose API is maxVersion. The part "Shoal" of docker version
// has Shoal's own version.
const engineVersion = "27.5.1+shoal"

// maxBody is more than any request needs: a secret or config of 1 MB in base64, and a spec.
const maxBody = 4 << 20

// Server answers the requests of Docker's clients. Make it with New.
type Server struct {
	c       *client.Client
	version string // Shoal's
	log     *slog.Logger
	mux     *http.ServeMux
	execs   execs

	readOnly bool // see NewReadOnly

	registries registries
	alone      sync.Mutex // held while a node in no cluster gets ready for containers
}

// New makes a server that asks the agent behind c.
func New(c *client.Client, version string, log *slog.Logger) *Server {
	s := &Server{c: c, version: version, log: log, mux: http.NewServeMux()}
	for pattern, h := range s.routes() {
		s.mux.HandleFunc(pattern, s.handle(h))
	}
	return s
}

// A handler answers a request, or returns an error, which is sent if nothing was before.
type handler func(w http.ResponseWriter, r *http.Request) error

var versionRE = regexp.MustCompile(`^/v([0-9]+)\.([0-9]+)(/.*)$`)

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Api-Version", maxVersion)
	h.Set("Ostype", "linux")
	h.Set("Docker-Experimental", "false")
	h.Set("Server", "Docker/"+engineVersion+" (linux)")
	if m := versionRE.FindStringSubmatch(r.URL.Path); m != nil {
		if err := checkVersion(m[1], m[2]); err != nil {
			s.fail(w, r, err)
			return
		}
		minor, _ := strconv.Atoi(m[2])
		r = r.Clone(context.WithValue(r.Context(), versionKey{}, minor))
		r.URL.Path, r.URL.RawPath = m[3], ""
	}
	if r.URL.Path == "/networks/" { // which Docker has, too
		r.URL.Path = "/networks"
	}
	if path.Clean(r.URL.Path) != r.URL.Path { // which the mux would redirect, and clients don't follow
		s.fail(w, r, status(http.StatusNotFound, "page not found"))
		return
	}
	if p := r.URL.Path; strings.HasSuffix(p, "/archive") || p == "/images/load" || p == "/images/create" {
		r.PostForm = url.Values{} // the body is a stream, whatever its type says
	} else {
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	}
	s.mux.ServeHTTP(w, r)
}

// versionKey is where a request's context has N of the version 1.N that its path names.
type versionKey struct{}

func checkVersion(major, minor string) error {
	n, err := strconv.Atoi(minor)
	most, _ := strconv.Atoi(strings.TrimPrefix(maxVersion, "1."))
	least, _ := strconv.Atoi(strings.TrimPrefix(minVersion, "1."))
	switch {
	case major == "0" || err == nil && major == "1" && n < least:
		return status(http.StatusBadRequest, "client version %s.%s is too old. Minimum supported API version is %s, please upgrade your client to a newer version", major, minor, minVersion)
	case err != nil || major != "1" || n > most:
		return status(http.StatusBadRequest, "client version %s.%s is too new. Maximum supported API version is %s", major, minor, maxVersion)
	}
	return nil
}

func (s *Server) handle(h handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		t := &tracked{ResponseWriter: w}
		if err := h(t, r); err != nil && r.Context().Err() == nil {
			if t.begun {
				s.log.Debug("Docker's API: a response was cut off", "method", r.Method, "path", r.URL.Path, "error", err)
				panic(http.ErrAbortHandler) // else the client takes what it has for all
			}
			s.fail(w, r, err)
		}
	}
}

// tracked knows whether an answer has begun.
type tracked struct {
	http.ResponseWriter
	begun bool
	code  int // that was set
}

func (t *tracked) WriteHeader(code int) {
	t.begun, t.code = true, code
	t.ResponseWriter.WriteHeader(code)
}
func (t *tracked) Write(b []byte) (int, error) {
	t.begun = true
	return t.ResponseWriter.Write(b)
}

// Unwrap is for http.ResponseController.
func (t *tracked) Unwrap() http.ResponseWriter { return t.ResponseWriter }

// answer sends a value as JSON. Docker's clients take no other Content-Type than exactly
// this one.
func answer(w http.ResponseWriter, code int, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("answer: %w", err)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, err = w.Write(append(b, '\n'))
	return err
}

func ok(w http.ResponseWriter, v any) error { return answer(w, http.StatusOK, v) }

// decode reads a request's body. What this build does not know of it is overlooked, as
// Docker does: clients may be newer.
func decode(r *http.Request, v any) error {
	err := json.NewDecoder(r.Body).Decode(v)
	var tooLarge *http.MaxBytesError
	switch {
	case errors.As(err, &tooLarge):
		return status(http.StatusRequestEntityTooLarge, "the request has more than %d bytes", tooLarge.Limit)
	case errors.Is(err, io.EOF):
		return status(http.StatusBadRequest, "the request has no body: send JSON")
	case err != nil:
		return status(http.StatusBadRequest, "the request's JSON can't be read: %v", err)
	}
	return nil
}

// flag reads a parameter as Docker does: everything but these words is true.
func flag(r *http.Request, name string) bool {
	switch strings.ToLower(strings.TrimSpace(r.FormValue(name))) {
	case "", "0", "no", "false", "none":
		return false
	}
	return true
}
