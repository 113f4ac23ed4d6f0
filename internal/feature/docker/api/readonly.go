package api

import (
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/events"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// discovery are the requests of service discovery, as by Traefik and Prometheus.
var discovery = []string{
	"/_ping", "GET /version", "GET /info", "GET /events", "GET /services", "GET /services/{ref}", "GET /tasks",
	"GET /tasks/{ref}", "GET /nodes", "GET /nodes/{ref}", "GET /networks", "GET /networks/{ref}",
	"GET /containers/json", "GET /containers/{ref}/json",
}

// NewReadOnly makes a server that answers only the requests of service discovery. It calls refused with the others.
// c decides which fields the answers have.
func NewReadOnly(c *client.Client, version string, log *slog.Logger, refused func(request string)) *Server {
	s := &Server{c: c, version: version, log: log, mux: http.NewServeMux(), readOnly: true}
	all := s.routes()
	for _, pattern := range discovery {
		s.mux.HandleFunc(pattern, s.handle(all[pattern]))
	}
	s.mux.HandleFunc("/", s.handle(func(_ http.ResponseWriter, r *http.Request) error {
		refused(r.Method + " " + r.URL.Path)
		return status(http.StatusForbidden, "%s %s is not allowed: this socket is %s, and serves only service discovery",
			r.Method, r.URL.Path, spec.APIReadOnly)
	}))
	return s
}

// discovers reports whether service discovery needs an event. Those of exec have command lines.
func discovers(e event) bool {
	return slices.Contains([]events.Type{events.ContainerEventType, events.NetworkEventType}, e.Type) &&
		!strings.HasPrefix(string(e.Action), "exec_")
}
