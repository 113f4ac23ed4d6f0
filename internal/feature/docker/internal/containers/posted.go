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

// Updated returns what a container keeps after an update of its limits, or "" if that stays. A quota and a period
// belong together, so it adds to the update the one that the client has left out.
func (c Container) Updated(in *container.Resources) string {
	p := c.Posted()
	h := p.HostConfig
	if h == nil {
		return ""
	}
	switch {
	case in.CPUQuota != 0 || in.CPUPeriod != 0 && in.NanoCPUs == 0:
		in.CPUQuota, in.CPUPeriod = cmp.Or(in.CPUQuota, h.CPUQuota), cmp.Or(in.CPUPeriod, h.CPUPeriod)
		h.NanoCPUs, h.CPUQuota, h.CPUPeriod = in.NanoCPUs, in.CPUQuota, in.CPUPeriod
	case in.NanoCPUs != 0:
		h.NanoCPUs, h.CPUQuota, h.CPUPeriod = in.NanoCPUs, 0, 0
	}
	if in.PidsLimit != nil {
		h.PidsLimit = new(max(*in.PidsLimit, 0))
	}
	if text, whole := p.Encode(); whole && text != c.GetDocker() {
		return text
	}
	return ""
}

// WithRestOfImage adds to a configuration what its node takes from the image when it starts the container.
func WithRestOfImage(c, image container.Config) *container.Config {
	if c.WorkingDir != "" {
		c.WorkingDir = path.Clean(c.WorkingDir)
	}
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
