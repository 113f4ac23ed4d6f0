package wire

import (
	"slices"
	"time"
)

// LatencyBounds are the upper bounds of RouteCounts.Latency.
var LatencyBounds = [...]time.Duration{
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond,
	50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second,
	2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

// Counts holds counts of requests. The zero value is empty and ready to use.
type Counts struct {
	// Routes are by service ID and Route.Name. Requests without a route have empty keys.
	Routes map[string]map[string]*RouteCounts `json:"routes,omitempty"`
	Tasks  map[string]TaskCounts              `json:"tasks,omitempty"` // by ID
}

// RouteCounts counts the requests of one route.
type RouteCounts struct {
	Status map[int]uint64 `json:"status"`
	// Latency counts requests by the time until their response began. The last count has no upper bound.
	Latency [len(LatencyBounds) + 1]uint64 `json:"latency"`
	Seconds float64                        `json:"seconds"` // the sum of these times
}

// TaskCounts counts the requests that were sent to one task, and those of them that failed.
type TaskCounts struct {
	Requests uint64 `json:"requests"`
	Errors   uint64 `json:"errors,omitempty"`
}

func (c *Counts) route(service, route string) *RouteCounts {
	if r := c.Routes[service][route]; r != nil {
		return r
	}
	if c.Routes == nil {
		c.Routes = map[string]map[string]*RouteCounts{}
	}
	if c.Routes[service] == nil {
		c.Routes[service] = map[string]*RouteCounts{}
	}
	r := &RouteCounts{Status: map[int]uint64{}}
	c.Routes[service][route] = r
	return r
}

// AddRequest counts a request of a route.
func (c *Counts) AddRequest(service, route string, status int, latency time.Duration) {
	r := c.route(service, route)
	r.Status[status]++
	i, _ := slices.BinarySearch(LatencyBounds[:], latency)
	r.Latency[i]++
	r.Seconds += latency.Seconds()
}

// AddTask adds to the counts of a task.
func (c *Counts) AddTask(task string, n TaskCounts) {
	if c.Tasks == nil {
		c.Tasks = map[string]TaskCounts{}
	}
	was := c.Tasks[task]
	c.Tasks[task] = TaskCounts{was.Requests + n.Requests, was.Errors + n.Errors}
}

// Add adds all of other's counts.
func (c *Counts) Add(other Counts) {
	for service, routes := range other.Routes {
		for name, from := range routes {
			if from != nil {
				c.route(service, name).Add(from)
			}
		}
	}
	for task, n := range other.Tasks {
		c.AddTask(task, n)
	}
}

// Add adds all of other's counts.
func (r *RouteCounts) Add(other *RouteCounts) {
	if r.Status == nil {
		r.Status = map[int]uint64{}
	}
	for status, n := range other.Status {
		r.Status[status] += n
	}
	for i, n := range other.Latency {
		r.Latency[i] += n
	}
	r.Seconds += other.Seconds
}
