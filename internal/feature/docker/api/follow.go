package api

import (
	"maps"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/spec"
)

// Docker's clients ask for a tag's digest, and post the service with it a moment later. So the post alone doesn't show
// whether the user has named the digest. The server remembers its answers for that moment.
const toldTime = 10 * time.Second

// toldDigest is an answer to a client's question for a digest.
type toldDigest struct {
	loaded bool // the client named a tag, and no registry has the image
	at     time.Time
}

func (r *registries) tell(image string, loaded bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.told == nil {
		r.told = map[string]toldDigest{}
	}
	maps.DeleteFunc(r.told, func(_ string, t toldDigest) bool { return time.Since(t.at) > toldTime })
	r.told[familiar(image)] = toldDigest{loaded, time.Now()}
}

// namesTag reports whether a swarm would have a posted image without a digest. If the client has not asked for this
// digest, it returns before.
func (r *registries) namesTag(image string, before bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	told, asked := r.told[familiar(image)]
	delete(r.told, familiar(image))
	if asked && time.Since(told.at) <= toldTime {
		return told.loaded
	}
	return !strings.Contains(image, "@") || before
}

// replacesTasks reports whether an update gives a service new tasks.
func replacesTasks(was, now spec.ServiceSpec) bool {
	was.Task.RegistryAuth = now.Task.RegistryAuth
	return was.ForceUpdate != now.ForceUpdate || !proto.Equal(api.TaskSpec(was.Task), api.TaskSpec(now.Task))
}
