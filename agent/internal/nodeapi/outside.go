package nodeapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/peer"
)

// ServesOutside reports whether a node that is in no cluster serves a call. These calls need only the fields Self,
// Images, TellImages, Volumes, Journal and Log of a Config.
func ServesOutside(r *http.Request) bool {
	verb := peer.Verb(r.URL.Path)
	if r.Header.Get(peer.NodeHeader) != "" || slices.Contains([]string{"ImageFetch", "ImageRead", "VolumeRead"}, verb) {
		return false
	}
	return strings.HasPrefix(verb, "Image") || strings.HasPrefix(verb, "Volume") ||
		slices.Contains([]string{"LocalTasks", "LocalEvents", "RecordEvent", "RegistryLogin"}, verb)
}
