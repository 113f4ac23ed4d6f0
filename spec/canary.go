package spec

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// States of a Canary.
const (
	CanaryStarting   = "starting" // the replicas for its share don't all run yet
	CanaryRunning    = "running"  // it has its share
	CanaryPromoted   = "promoted"
	CanaryRolledBack = "rolled_back"
)

// NeedsScheduler is in the fault of a node whose IPVS can't balance a service as asked, and so ignores weights.
const NeedsScheduler = "its load balancing needs the kernel module"

// Defaults and bounds of canaries.
const (
	DefaultCanaryPercent = 10
	MinCanaryAuto        = 5 * time.Second
	MaxCanaryAuto        = 7 * 24 * time.Hour
)

// Canary describes a new version of a service that runs beside the old one, or tells how the last one ended.
// The service's own Spec is the old version until the canary is promoted. Nodes get only State, Percent and Tag.
type Canary struct {
	State string `json:"state,omitempty" level:"11"`
	// Percent is the share of connections and requests that the canary's tasks get now, 0 to 100. If one version has
	// no ready replica, the other gets everything.
	Percent int `json:"percent,omitempty" level:"11"`
	// Target is the share that was asked for. Percent grows to it when the replicas for it run.
	Target int `json:"target,omitempty" level:"11"`
	// Auto is how long the managers compare the versions before they decide; 0: a person decides.
	Auto time.Duration `json:"auto,omitempty" level:"11"`
	// Tag ends the IDs of the canary's tasks, and of no other task of the service. So a node knows the version of a
	// restarted replica without the managers. It is empty after a promotion.
	Tag string `json:"tag,omitempty" level:"11"`
	// Spec is the spec that a promotion gives the service; nil after the canary has ended.
	Spec *ServiceSpec `json:"spec,omitempty" level:"11"`
	// Revision identifies what the canary's tasks are made from.
	Revision uint64 `json:"revision,omitempty" level:"11"`
	// Round is the Raft index at which Progress began.
	Round     uint64         `json:"round,omitempty" level:"11"`
	StartedAt int64          `json:"started_at,omitempty" level:"11"` // Unix milliseconds
	Progress  CanaryProgress `json:"progress,omitzero" level:"11"`
	// ByFile is set if a stack file has begun the canary, so that a file without one ends it.
	ByFile bool `json:"by_file,omitempty" level:"17"`
	// Message says why the canary has ended, or else how its last replica failed.
	Message string `json:"message,omitempty" level:"11"`
}

// CanaryProgress holds what the managers have seen of both versions.
type CanaryProgress struct {
	// Watched is for how long the canary has had its share. Unready is for how long it has lacked ready replicas
	// since it last had them. Both are counted only with Canary.Auto.
	Watched time.Duration `json:"watched,omitempty" level:"11"`
	Unready time.Duration `json:"unready,omitempty" level:"11"`
	Old     CanaryCounts  `json:"old,omitzero" level:"11"`
	New     CanaryCounts  `json:"new,omitzero" level:"11"`
}

// CanaryCounts counts the work and the errors of one version.
type CanaryCounts struct {
	Requests    uint64 `json:"requests,omitempty" level:"11"`    // on routes
	Errors      uint64 `json:"errors,omitempty" level:"11"`      // those of Requests with a status 5xx, or without any
	Connections uint64 `json:"connections,omitempty" level:"11"` // TCP connections that replicas accepted
	Refused     uint64 `json:"refused,omitempty" level:"11"`     // those that they refused, reset or dropped
	Failures    uint64 `json:"failures,omitempty" level:"11"`    // replicas that crashed or failed their health check
	// Answered and Unanswered are samples of the connections: a replica has sent data, or has kept its client waiting.
	Answered   uint64 `json:"answered,omitempty" level:"23"`
	Unanswered uint64 `json:"unanswered,omitempty" level:"23"`
}

// Plus returns the sum of two counts.
func (c CanaryCounts) Plus(o CanaryCounts) CanaryCounts {
	return CanaryCounts{c.Requests + o.Requests, c.Errors + o.Errors, c.Connections + o.Connections,
		c.Refused + o.Refused, c.Failures + o.Failures, c.Answered + o.Answered, c.Unanswered + o.Unanswered}
}

// String returns the counts for people: "3 of 120 requests failed, 0 replicas failed".
func (c CanaryCounts) String() string {
	var parts []string
	if c.Requests > 0 {
		parts = append(parts, fmt.Sprintf("%d of %d requests failed", c.Errors, c.Requests))
	}
	if c.Connections+c.Refused > 0 {
		parts = append(parts, fmt.Sprintf("%d connections accepted, %d refused or reset", c.Connections, c.Refused))
	}
	if parts == nil {
		parts = []string{"no traffic"}
	}
	if c.Failures > 0 {
		parts = append(parts, fmt.Sprintf("failed replicas: %d", c.Failures))
	}
	return strings.Join(parts, ", ")
}

// Active reports whether there is a canary that is neither promoted nor rolled back.
func (c *Canary) Active() bool {
	return c != nil && (c.State == CanaryStarting || c.State == CanaryRunning)
}

// Clone returns a deep copy; nil of nil.
func (c *Canary) Clone() *Canary {
	if c == nil {
		return nil
	}
	out := *c
	if c.Spec != nil {
		out.Spec = new(c.Spec.Clone())
	}
	return &out
}

// InCanary reports whether a task of the service belongs to its canary. After a rollback it stays true for the tasks
// that are ending, and Percent is 0.
func (s *Service) InCanary(taskID string) bool {
	return s.Canary != nil && s.Canary.Tag != "" && strings.HasSuffix(taskID, s.Canary.Tag)
}

// CanaryRequest asks that an update begins or changes a canary.
type CanaryRequest struct {
	// Percent and Auto set Canary.Target and Canary.Auto. Nil keeps the value, or takes the default.
	Percent *int           `json:"percent,omitempty" level:"11"`
	Auto    *time.Duration `json:"auto,omitempty" level:"11"`
	// IfNeeded makes an update that replaces no task an ordinary update. Without it, such an update is refused.
	IfNeeded bool `json:"if_needed,omitempty" level:"11"`
	// End makes the update an ordinary one that ends the canary. It promotes a canary that has the update's version.
	End bool `json:"end,omitempty" level:"17"`
}

// Validate reports the first thing wrong.
func (r CanaryRequest) Validate() error {
	if p := r.Percent; p != nil && (*p < 0 || *p > 100) {
		return fmt.Errorf("share of %d%%: use 0%% to 100%%", *p)
	}
	if d := r.Auto; d != nil && *d != 0 && (*d < MinCanaryAuto || *d > MaxCanaryAuto || *d%time.Second != 0) {
		return fmt.Errorf("time of %s to compare the versions: use whole seconds from %s to %s, or 0 to decide yourself",
			*d, MinCanaryAuto, short24(MaxCanaryAuto))
	}
	return nil
}

// ParseCanaryPercent reads a share like 10% or 10.
func ParseCanaryPercent(s string) (*int, error) {
	n, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(s), "%")))
	if err != nil {
		return nil, fmt.Errorf("share %q: use a whole percentage from 0%% to 100%%, like 10%%", s)
	}
	return &n, CanaryRequest{Percent: &n}.Validate()
}

// ParseCanaryAuto reads for how long the versions are compared, like 5m; 0 for not at all.
func ParseCanaryAuto(s string) (*time.Duration, error) {
	d, err := time.ParseDuration(strings.ToLower(strings.TrimSpace(s)))
	if err != nil {
		return nil, fmt.Errorf("%q is not a duration like 90s or 5m", s)
	}
	return &d, CanaryRequest{Auto: &d}.Validate()
}

// ValidateCanary reports why a service with this spec can't run two versions, or can't keep their shares.
func (s ServiceSpec) ValidateCanary() error {
	port := slices.IndexFunc(s.Ports, func(p Port) bool { return p.Mode == PortHost || p.Mode == PortLocal })
	switch {
	case s.Task.SingleWriter:
		return errors.New("it is a single writer, which never runs beside another version: update it without a canary")
	case s.AsksStableAddresses():
		return errors.New("it has stable addresses, and two versions of a slot can't share one: update it without a canary")
	case s.Task.WritesNode():
		return errors.New("it writes to a volume or bind mount, and two versions could corrupt the data: " +
			"update it without a canary, or mount read-only")
	case s.Job():
		return errors.New("a job takes no connections to share: update it without a canary")
	case s.Attaches():
		return errors.New("it runs no program of its own: update its containers where they are started")
	case s.HasBackends():
		return errors.New("its backends are outside of the cluster: update it without a canary")
	case s.EndpointMode == EndpointModeDNSRR:
		return errors.New("with endpoint mode dnsrr its clients choose the replica: use endpoint mode vip")
	case port >= 0:
		return fmt.Errorf("its port %d with mode=%s reaches only the replicas of one node: publish it with mode=ingress",
			s.Ports[port].Target, s.Ports[port].Mode)
	}
	return nil
}
