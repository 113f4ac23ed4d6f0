package requests

import (
	"maps"
	"net/netip"
	"time"
)

// Minutes is how many minutes a History keeps, with the current one.
const Minutes = 60

// Counts is the traffic of a service. Connections are TCP's; bytes are of all protocols.
type Counts struct {
	Accepted uint64 `json:"accepted,omitempty"` // connections that replicas accepted
	Refused  uint64 `json:"refused,omitempty"`  // connections to a virtual IP without a ready replica
	Reset    uint64 `json:"reset,omitempty"`    // resets that replicas sent: closed ports, aborted connections
	Dropped  uint64 `json:"dropped,omitempty"`  // attempts to connect that found a replica's queue full
	Received uint64 `json:"received,omitempty"` // bytes
	Sent     uint64 `json:"sent,omitempty"`     // bytes
}

// Plus returns the sum of two Counts.
func (c Counts) Plus(o Counts) Counts {
	return c.combine(o, func(a, b uint64) uint64 { return a + b })
}

// since returns by how much counters grew. A counter that fell has started again from 0.
func (c Counts) since(earlier Counts) Counts {
	return c.combine(earlier, func(now, was uint64) uint64 {
		if now < was {
			return now
		}
		return now - was
	})
}

func (c Counts) combine(o Counts, fn func(a, b uint64) uint64) Counts {
	return Counts{fn(c.Accepted, o.Accepted), fn(c.Refused, o.Refused), fn(c.Reset, o.Reset),
		fn(c.Dropped, o.Dropped), fn(c.Received, o.Received), fn(c.Sent, o.Sent)}
}

// Reader reads the kernel's counters in named network namespaces.
type Reader interface {
	// Task returns the counters of a task since its namespace was created.
	Task(netns string) (Counts, error)
	// Refused returns how many connections a network's namespace refused, by virtual IP.
	Refused(netns string) (map[netip.Addr]uint64, error)
}

// AnswerReader is a Reader that can also watch whether a task answers its TCP clients.
type AnswerReader interface {
	Answers(netns string) (Answers, error)
}

// Answers watches a task. It keeps the task's namespace until Close.
type Answers interface {
	// Sample reports whether the task has lately sent data to a client, and whether it has kept one waiting.
	Sample() (answered, unanswered bool, err error)
	Close()
}

// History is a node's counts of the last hour. The zero value is empty. A History can be stored
// as JSON, and isn't safe for concurrent use.
type History struct {
	Services map[string]map[int64]Counts `json:"services"` // by ID, then by minute of Unix time
	Readings map[string]Reading          `json:"readings"` // by source
}

// Reading is the last value of a source's counters.
type Reading struct {
	Counts Counts `json:"counts"`
	Minute int64  `json:"minute"`
}

func minute(t time.Time) int64 { return t.Unix() / 60 }

// Record adds to a service what a source has counted since its last reading. A source is any
// name for one set of counters, such as a task's ID.
func (h *History) Record(service, source string, total Counts, at time.Time) {
	grown := total.since(h.Readings[source].Counts)
	if h.Readings == nil {
		h.Readings = map[string]Reading{}
	}
	if total == (Counts{}) {
		delete(h.Readings, source)
		return
	}
	h.Readings[source] = Reading{total, minute(at)}
	if grown == (Counts{}) {
		return
	}
	if h.Services == nil {
		h.Services = map[string]map[int64]Counts{}
	}
	if h.Services[service] == nil {
		h.Services[service] = map[int64]Counts{}
	}
	h.Services[service][minute(at)] = h.Services[service][minute(at)].Plus(grown)
}

// Expire forgets the minutes and readings that aren't of the last hour.
func (h *History) Expire(now time.Time) {
	old := func(m int64) bool { return m <= minute(now)-Minutes }
	maps.DeleteFunc(h.Readings, func(_ string, r Reading) bool { return old(r.Minute) })
	maps.DeleteFunc(h.Services, func(_ string, minutes map[int64]Counts) bool {
		maps.DeleteFunc(minutes, func(m int64, _ Counts) bool { return old(m) })
		return len(minutes) == 0
	})
}

// Of returns a service's counts by age in minutes: the current minute is first.
func (h *History) Of(service string, now time.Time) (out [Minutes]Counts) {
	for age := range out {
		out[age] = h.Services[service][minute(now)-int64(age)]
	}
	return out
}
