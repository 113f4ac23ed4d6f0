package nodeapi

import (
	"net/http"

	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/peer"
)

// ServesOutside reports whether a node that is in no cluster serves a call. These calls need only the fields Self,
// Images, TellImages, Volumes, Journal and Log of a Config.
func ServesOutside(r *http.Request) bool {
	return r.Header.Get(peer.NodeHeader) == "" && calls.Of(r.URL.Path).Has(calls.Solo)
}
