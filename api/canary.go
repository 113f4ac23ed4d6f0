package api

import (
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// Canary returns c as a message; nil of nil.
func Canary(c *spec.Canary) *shoalv1.Canary {
	if c == nil {
		return nil
	}
	p := c.Progress
	out := &shoalv1.Canary{State: c.State, Percent: int32(c.Percent), Target: int32(c.Target),
		AutoMs: c.Auto.Milliseconds(), Tag: c.Tag, Revision: c.Revision, Round: c.Round, StartedAtMs: c.StartedAt,
		WatchedMs: p.Watched.Milliseconds(), UnreadyMs: p.Unready.Milliseconds(),
		Old: CanaryCounts(p.Old), New: CanaryCounts(p.New), Message: c.Message, ByFile: c.ByFile}
	if c.Spec != nil {
		out.Spec = ServiceSpec(*c.Spec)
	}
	return out
}

// ToCanary is the inverse of Canary.
func ToCanary(c *shoalv1.Canary) (*spec.Canary, error) {
	if c == nil {
		return nil, nil
	}
	out := &spec.Canary{State: c.State, Percent: int(c.Percent), Target: int(c.Target),
		Auto: time.Duration(c.AutoMs) * time.Millisecond, Tag: c.Tag, Revision: c.Revision, Round: c.Round,
		StartedAt: c.StartedAtMs, Message: c.Message, ByFile: c.ByFile, Progress: spec.CanaryProgress{
			Watched: time.Duration(c.WatchedMs) * time.Millisecond,
			Unready: time.Duration(c.UnreadyMs) * time.Millisecond,
			Old:     ToCanaryCounts(c.Old), New: ToCanaryCounts(c.New),
		}}
	if c.Spec == nil {
		return out, nil
	}
	sp, err := ToServiceSpec(c.Spec)
	out.Spec = &sp
	return out, err
}

// CanaryCounts returns c as a message; nil if nothing was counted.
func CanaryCounts(c spec.CanaryCounts) *shoalv1.CanaryCounts {
	if c == (spec.CanaryCounts{}) {
		return nil
	}
	return &shoalv1.CanaryCounts{Requests: c.Requests, Errors: c.Errors, Connections: c.Connections,
		Refused: c.Refused, Failures: c.Failures, Answered: c.Answered, Unanswered: c.Unanswered}
}

// ToCanaryCounts is the inverse of CanaryCounts.
func ToCanaryCounts(c *shoalv1.CanaryCounts) spec.CanaryCounts {
	return spec.CanaryCounts{Requests: c.GetRequests(), Errors: c.GetErrors(), Connections: c.GetConnections(),
		Refused: c.GetRefused(), Failures: c.GetFailures(), Answered: c.GetAnswered(), Unanswered: c.GetUnanswered()}
}

// CanaryRequest returns r as a message; nil of nil.
func CanaryRequest(r *spec.CanaryRequest) *shoalv1.CanaryRequest {
	if r == nil {
		return nil
	}
	out := &shoalv1.CanaryRequest{IfNeeded: r.IfNeeded, End: r.End}
	if r.Percent != nil {
		out.Percent = new(int32(*r.Percent))
	}
	if r.Auto != nil {
		out.AutoMs = new(r.Auto.Milliseconds())
	}
	return out
}

// ToCanaryRequest is the inverse of CanaryRequest. A time that is out of range stays so.
func ToCanaryRequest(r *shoalv1.CanaryRequest) *spec.CanaryRequest {
	if r == nil {
		return nil
	}
	out := &spec.CanaryRequest{IfNeeded: r.IfNeeded, End: r.End}
	if r.Percent != nil {
		out.Percent = new(int(*r.Percent))
	}
	if r.AutoMs != nil {
		bound := 2 * spec.MaxCanaryAuto.Milliseconds() // no overflow
		out.Auto = new(time.Duration(min(max(*r.AutoMs, -bound), bound)) * time.Millisecond)
	}
	return out
}
