package usage

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/spec"
)

// noService is the label of tasks that belong to no service. It is no valid name.
const noService = "(none)"

var (
	descTasks     = metrics.Desc("tasks", "Tasks of this node, by state.", "state")
	descRxBytes   = metrics.Desc("service_receive_bytes_total", "Bytes that a service's tasks on this node have received.", "service")
	descTxBytes   = metrics.Desc("service_transmit_bytes_total", "Bytes that a service's tasks on this node have sent.", "service")
	descRxPackets = metrics.Desc("service_receive_packets_total", "Packets that a service's tasks on this node have received.", "service")
	descTxPackets = metrics.Desc("service_transmit_packets_total", "Packets that a service's tasks on this node have sent.", "service")
	descAccepted  = metrics.Desc("service_accepted_connections_total", "TCP connections that a service's tasks on this node have accepted.", "service")
	descOpened    = metrics.Desc("service_opened_connections_total", "TCP connections that a service's tasks on this node have opened.", "service")
	descConns     = metrics.Desc("service_connections", "TCP connections of a service's tasks on this node now.", "service")
)

// Tasks are the tasks of a node.
type Tasks interface {
	Statuses() map[string]spec.TaskStatus
	Find(id string) (spec.Task, spec.TaskStatus, bool)
}

// Traffic sums up the traffic of a node's tasks, by service.
type Traffic struct {
	Tasks      Tasks
	Assignment func() *assignment.Assignment

	flows flowSums
}

// flow is what a task, or all of a service's here, has sent and received.
type flow struct {
	rxBytes, txBytes, rxPackets, txPackets, accepted, opened float64
	now                                                      float64 // connections
}

// flowSums adds up what the tasks of each service have sent and received, also those
// that have ended. What a task does between the last scrape and its end is lost.
type flowSums struct {
	mu    sync.Mutex
	last  map[string]flow // by task ID
	total map[string]flow // by label
}

// taskFlow is a task's counters, and the label that it counts for.
type taskFlow struct {
	task, label string
	flow
}

// add takes the counters of all tasks that run, and returns the sums. A service
// without a task here is forgotten: its next one starts from 0 again, which
// Prometheus knows as a reset.
func (f *flowSums) add(tasks []taskFlow) map[string]flow {
	f.mu.Lock()
	defer f.mu.Unlock()
	last, total := map[string]flow{}, map[string]flow{}
	for _, t := range tasks {
		sum, ok := total[t.label]
		if !ok {
			sum = f.total[t.label]
			sum.now = 0
		}
		was := f.last[t.task]
		grow := func(to *float64, was, is float64) {
			if is < was { // a new namespace
				was = 0
			}
			*to += is - was
		}
		grow(&sum.rxBytes, was.rxBytes, t.rxBytes)
		grow(&sum.txBytes, was.txBytes, t.txBytes)
		grow(&sum.rxPackets, was.rxPackets, t.rxPackets)
		grow(&sum.txPackets, was.txPackets, t.txPackets)
		grow(&sum.accepted, was.accepted, t.accepted)
		grow(&sum.opened, was.opened, t.opened)
		sum.now += t.now
		total[t.label] = sum
		last[t.task] = t.flow
	}
	f.last, f.total = last, total
	return total
}

// Collect sends the number of this node's tasks, and their traffic.
func (c *Traffic) Collect(out metrics.Sink) {
	states := map[string]int{}
	for _, s := range spec.TaskStates() {
		states[s] = 0
	}
	services := c.Assignment().AllServices()
	var tasks []taskFlow
	names := map[string]bool{}
	for id, st := range c.Tasks.Statuses() {
		states[st.State.String()]++
		t, _, ok := c.Tasks.Find(id)
		if !ok || st.PID == 0 || st.State.Ended() {
			continue
		}
		fl, err := readFlow(st.PID)
		if err != nil {
			continue // it has just ended
		}
		label := noService
		if t.Service != "" {
			s := services.Get(t.Service)
			if s == nil {
				continue // it goes with its service
			}
			label = s.Spec.Name
			names[label] = true
		}
		tasks = append(tasks, taskFlow{id, label, fl})
	}
	if len(names) > control.MaxServiceSeries {
		sorted := make([]string, 0, len(names))
		for n := range names {
			sorted = append(sorted, n)
		}
		slices.Sort(sorted)
		for _, n := range sorted[control.MaxServiceSeries:] {
			delete(names, n)
		}
		for i := range tasks {
			if l := tasks[i].label; l != noService && !names[l] {
				tasks[i].label = control.OtherServices
			}
		}
	}
	for s, n := range states {
		out.Gauge(descTasks, float64(n), s)
	}
	for label, fl := range c.flows.add(tasks) {
		out.Counter(descRxBytes, fl.rxBytes, label)
		out.Counter(descTxBytes, fl.txBytes, label)
		out.Counter(descRxPackets, fl.rxPackets, label)
		out.Counter(descTxPackets, fl.txPackets, label)
		out.Counter(descAccepted, fl.accepted, label)
		out.Counter(descOpened, fl.opened, label)
		out.Gauge(descConns, fl.now, label)
	}
}

// readFlow reads the counters of the network namespace of a process: readLinks, and
// /proc/PID/net/snmp in proc(5), whose cost does not grow with connections.
func readFlow(pid int) (flow, error) {
	l, err := readLinks(pid)
	if err != nil {
		return flow{}, err
	}
	fl := flow{rxBytes: float64(l.rxBytes), rxPackets: float64(l.rxPackets), txBytes: float64(l.txBytes), txPackets: float64(l.txPackets)}
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/snmp", pid))
	if err != nil {
		return fl, err
	}
	// A line of names, and one of values (RFC 4022's tcpActiveOpens, …).
	var names []string
	for line := range bytes.Lines(b) {
		f := strings.Fields(string(line))
		if len(f) == 0 || f[0] != "Tcp:" {
			continue
		}
		if names == nil {
			names = f
			continue
		}
		for i, v := range f {
			to := map[string]*float64{"PassiveOpens": &fl.accepted, "ActiveOpens": &fl.opened, "CurrEstab": &fl.now}[names[min(i, len(names)-1)]]
			if to == nil {
				continue
			}
			if *to, err = strconv.ParseFloat(v, 64); err != nil {
				return fl, fmt.Errorf("/proc/%d/net/snmp: %w", pid, err)
			}
		}
	}
	return fl, nil
}
