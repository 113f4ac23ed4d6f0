package docker

import (
	"encoding/json"

	"github.com/shoalnet/shoal/spec"
)

// A swarm leaves some images without a digest that Shoal pins: those that are in no registry, and those whose client
// didn't ask the registry. The new tasks of such a service get the tag's present image. To do the same, Shoal notes in
// the posted spec that the digest is its own addition.
const addedKey = "ShoalPinned"

// FollowsTag reports whether a service's client named only the tag of the present image.
func FollowsTag(s spec.ServiceSpec) bool {
	var posted struct{ ShoalPinned string }
	return json.Unmarshal([]byte(s.Docker), &posted) == nil && posted.ShoalPinned != "" && posted.ShoalPinned == s.Task.Image
}

// SetFollowsTag sets what FollowsTag reports. It does nothing for a spec that no Docker client has posted.
func SetFollowsTag(s *spec.ServiceSpec, follows bool) {
	var posted map[string]json.RawMessage
	if FollowsTag(*s) == follows || json.Unmarshal([]byte(s.Docker), &posted) != nil || posted == nil {
		return
	}
	var err error
	if delete(posted, addedKey); follows {
		if posted[addedKey], err = json.Marshal(s.Task.Image); err != nil {
			return
		}
	}
	if b, err := json.Marshal(posted); err == nil && len(b) <= spec.MaxDocker {
		s.Docker = string(b)
	}
}
