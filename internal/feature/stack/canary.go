package stack

import (
	"fmt"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// canaryOptions returns the keys under deploy.x-shoal that make a deploy a canary. They are no part of the spec.
func canaryOptions(r *spec.CanaryRequest) []shoalOption {
	return []shoalOption{
		wordOption("canary", &r.Percent, spec.ParseCanaryPercent),
		wordOption("canary-auto", &r.Auto, spec.ParseCanaryAuto),
	}
}

// canary returns how a deploy starts new versions of the service; nil: as ordinary updates. The request has all
// values, because what the file lacks is to have its default.
func (in ownSource) canary() (*spec.CanaryRequest, error) {
	r := spec.CanaryRequest{IfNeeded: true}
	if err := setOptions(in, &spec.ServiceSpec{}, &r); err != nil || r.Percent == nil && r.Auto == nil {
		return nil, err
	}
	if r.Percent == nil {
		r.Percent = new(spec.DefaultCanaryPercent)
	}
	if r.Auto == nil {
		r.Auto = new(time.Duration(0))
	}
	return &r, nil
}

// deployed returns the service that the file is compared with. With a canary in or by the file, it has its newest spec.
func (s *Service) deployed(is *shoalv1.Service) *shoalv1.Service {
	if s.Canary != nil && is != nil || client.ActiveCanary(is).GetByFile() {
		return client.EditCanary(is).Service
	}
	return is
}

// canaryChanges returns how the file changes the settings of a service's active canary.
func (s *Service) canaryChanges(is *shoalv1.Service) (fields []string) {
	c := client.ActiveCanary(is)
	if s.Canary == nil && c.GetByFile() {
		return []string{"canary: ends"}
	}
	if c == nil || s.Canary == nil {
		return nil
	}
	if p := s.Canary.Percent; p != nil && *p != int(c.Target) {
		fields = append(fields, fmt.Sprintf("canary: %d%% -> %d%%", c.Target, *p))
	}
	if d, was := s.Canary.Auto, time.Duration(c.AutoMs)*time.Millisecond; d != nil && *d != was {
		fields = append(fields, fmt.Sprintf("canary-auto: %s -> %s", was, *d))
	}
	return fields
}

// canary returns what the updates of a service ask of its canary; nil: nothing.
func (v *servicePlan) canary() *shoalv1.CanaryRequest { return v.canaryOf(v.is) }

// canaryOf is canary for the service as it is now. A file without the keys ends the canary that a file has begun.
func (v *servicePlan) canaryOf(is *shoalv1.Service) *shoalv1.CanaryRequest {
	if v.file == nil {
		return nil
	}
	if v.file.Canary == nil && client.ActiveCanary(is).GetByFile() {
		return &shoalv1.CanaryRequest{End: true}
	}
	return api.CanaryRequest(v.file.Canary)
}
