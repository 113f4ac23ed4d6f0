// Package census counts the cluster's nodes, networks, services and tasks, for the leader's metrics.
package census

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// OtherServices is no name that a service can have.
const OtherServices = "(others)"

var (
	descNodes    = leader.Desc("nodes", "Nodes, by status, role and availability.", "status", "role", "availability")
	descNetworks = leader.Desc("networks", "Networks.")
	descServices = leader.Desc("services", "Services.")
	descTasks    = leader.Desc("tasks", "Tasks that are kept, by state.", "state")
	descDesired  = leader.Desc("service_replicas_desired", "Replicas that a service shall have.", "service")
	descRunning  = leader.Desc("service_replicas_running", "Replicas of a service that run.", "service")
	descResting  = leader.Desc("service_replicas_resting", "Replicas of a service that have succeeded, and aren't due to run again.", "service")
	descClients  = leader.Desc("service_expects_clients", "1: the service has a port, a route, or a replica that has listened.", "service")
)

// Census is a prometheus.Collector.
type Census struct{ h *leader.Host }

var _ prometheus.Collector = Census{}

// New returns a Census.
func New(h *leader.Host) Census { return Census{h} }

// Describe implements prometheus.Collector.
func (Census) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descNodes, descNetworks, descServices, descTasks, descDesired, descRunning, descResting, descClients} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c Census) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	type nodeKind struct{ status, role, availability string }
	nodes, tasks := map[nodeKind]int{}, map[string]int{}
	desired, running := map[string]int{}, map[string]int{}
	rests, clients := map[string]int{}, map[string]float64{}
	networks, services, now := 0, 0, time.Now().UnixMilli()
	for _, s := range spec.TaskStates() {
		tasks[s] = 0
	}
	c.h.Read(func(st *state.State) {
		for _, n := range st.Nodes() {
			nodes[nodeKind{n.Status, n.Role, n.Availability}]++
		}
		networks = len(st.Networks())
		for state, n := range st.TaskStates() {
			tasks[state.String()] = n
		}
		for i, v := range st.Services() { // by name: those beyond the bound are the same ones for as long as names are
			services++
			name := v.Spec.Name
			if i >= leader.MaxServiceSeries {
				name = OtherServices
			}
			desired[name] += st.Desired(v.ID)
			running[name] += st.Running(v.ID)
			var own []spec.Task // a copy of all tasks would delay a large cluster
			if name != OtherServices || mayRest(v.Spec) {
				own = st.Tasks(state.TaskFilter{Service: v.ID, All: true})
			}
			rests[name] += resting(v, own, now)
			if name == OtherServices || expectsClients(v, own) {
				clients[name] = 1
			}
		}
	})
	for k, n := range nodes {
		gauge(descNodes, float64(n), k.status, k.role, k.availability)
	}
	gauge(descNetworks, float64(networks))
	gauge(descServices, float64(services))
	for s, n := range tasks {
		gauge(descTasks, float64(n), s)
	}
	for name, n := range desired {
		gauge(descDesired, float64(n), name)
		gauge(descRunning, float64(running[name]), name)
		gauge(descResting, float64(rests[name]), name)
		gauge(descClients, clients[name], name)
	}
}
