package containers

import (
	"cmp"
	"encoding/json"
	"maps"
	"path"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/shoalnet/shoal/spec"
)

// Posted is what a container keeps of the request that created it.
type Posted struct {
	Config     *container.Config                    `json:",omitempty"` // with its image's defaults
	HostConfig *container.HostConfig                `json:",omitempty"`
	Endpoints  map[string]*network.EndpointSettings `json:",omitempty"` // by the name or ID that the client used
	ImageID    string                               `json:",omitempty"`
}

// Encode returns the text that a task keeps. Of a configuration that is too long it keeps only the image's ID, and
// reports false.
func (p Posted) Encode() (text string, whole bool) {
	b, err := json.Marshal(p)
	if err == nil && len(b) <= spec.MaxDocker {
		return string(b), true
	}
	text, _ = Posted{ImageID: p.ImageID}.Encode()
	return text, false
}

// Posted returns what its client posted. Its fields are empty if no client did.
func (c Container) Posted() (p Posted) {
	if json.Unmarshal([]byte(c.GetDocker()), &p) != nil {
		return Posted{}
	}
	return p
}

// WithRestOfImage adds to a configuration what its node takes from the image when it starts the container.
func WithRestOfImage(c, image container.Config) *container.Config {
	c.StopSignal = cmp.Or(c.StopSignal, image.StopSignal)
	if len(image.Volumes) > 0 {
		volumes := maps.Clone(image.Volumes)
		maps.Copy(volumes, c.Volumes)
		c.Volumes = volumes
	}
	if theirs := image.Healthcheck; theirs != nil {
		h := *cmp.Or(c.Healthcheck, theirs)
		if len(h.Test) == 0 {
			h.Test = theirs.Test
		}
		h.Interval, h.Timeout = cmp.Or(h.Interval, theirs.Interval), cmp.Or(h.Timeout, theirs.Timeout)
		h.StartPeriod, h.Retries = cmp.Or(h.StartPeriod, theirs.StartPeriod), cmp.Or(h.Retries, theirs.Retries)
		h.StartInterval = cmp.Or(h.StartInterval, theirs.StartInterval)
		c.Healthcheck = &h
	}
	return &c
}

// Link returns a link as TARGET:ALIAS. Docker's inspect writes it as /TARGET:/CONTAINER/ALIAS.
func Link(text string) string {
	target, alias := spec.ParseLink(text)
	return strings.TrimPrefix(target, "/") + ":" + path.Base(alias)
}
