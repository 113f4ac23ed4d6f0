package directory

import (
	"net"
	"net/http"
	"strconv"
)

// PerRun returns a transport for calls to nodes by their IDs, which uses no connection to a node's earlier agent. A
// machine that crashes doesn't close its connections, so the first call after its return would fail on one of them.
func (d *Directory) PerRun(next http.RoundTripper) http.RoundTripper { return perRun{next, d.epoch} }

// epoch returns the number of the run of a node's agent, or 0 if gossip doesn't know it.
func (d *Directory) epoch(id string) uint64 {
	if g := d.g.Load(); g != nil {
		for _, p := range g.Snapshot().Members {
			if p.Peer.ID == id {
				return p.Epoch
			}
		}
	}
	return 0
}

type perRun struct {
	next  http.RoundTripper
	epoch func(id string) uint64
}

// RoundTrip puts the epoch in the place of the URL's port. net/http keeps connections by it, and the dialer ignores it.
func (p perRun) RoundTrip(r *http.Request) (*http.Response, error) {
	id, url := r.URL.Hostname(), *r.URL
	url.Host = net.JoinHostPort(id, strconv.FormatUint(p.epoch(id), 10))
	out := *r
	out.URL = &url
	return p.next.RoundTrip(&out)
}
