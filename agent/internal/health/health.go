// Package health answers an outer load balancer that asks whether this node takes
// connections of a port that is published with mode local:
//
//	GET /health/PORT[/PROTOCOL][?address=NAME]
//
// with 200 when a replica here is ready, 503 when none is, 404 when no such
// port is published. The answer is the data path's own: both are made of the
// same View.
package health

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

// Register adds the question to a server. view returns nil while the node has none.
func Register(mux *http.ServeMux, view func() *spec.View) {
	handle := func(w http.ResponseWriter, r *http.Request) { answer(w, r, view()) }
	mux.HandleFunc("GET /health/{port}/{protocol}", handle)
	mux.HandleFunc("GET /health/{port}", handle)
}

func answer(w http.ResponseWriter, r *http.Request, v *spec.View) {
	protocol := r.PathValue("protocol")
	if protocol == "" {
		protocol = spec.TCP
	}
	port, err := strconv.ParseUint(r.PathValue("port"), 10, 16)
	if err != nil || port == 0 {
		http.Error(w, fmt.Sprintf("port %q: want a number from 1 to 65535", r.PathValue("port")), http.StatusBadRequest)
		return
	}
	n, ok := 0, false
	if v != nil {
		n, ok = ingress.HealthAt(v, r.URL.Query().Get("address"), uint16(port), protocol)
	}
	if !ok {
		http.Error(w, fmt.Sprintf("port %d/%s is not published with mode %s", port, protocol, spec.PortLocal), http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if n == 0 {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(struct {
		Port          uint16 `json:"port"`
		Protocol      string `json:"protocol"`
		LocalReplicas int    `json:"local_replicas"`
	}{uint16(port), protocol, n})
}
