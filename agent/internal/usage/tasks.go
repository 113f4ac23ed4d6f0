package usage

import (
	"cmp"
	"context"
	"strings"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

var (
	ofTask = []string{"id", "task", "service", "stack"}

	descCPU         = metrics.Desc("task_cpu_seconds_total", "Processor time that a task has used.", ofTask...)
	descCPULimit    = metrics.Desc("task_cpu_limit", "CPUs that a task may use, if it has a limit.", ofTask...)
	descPeriods     = metrics.Desc("task_cpu_periods_total", "Periods of its CPU limit in which a task has run.", ofTask...)
	descThrottled   = metrics.Desc("task_cpu_throttled_periods_total", "Periods in which a task has reached its CPU limit.", ofTask...)
	descWaited      = metrics.Desc("task_cpu_throttled_seconds_total", "Time that a task has waited because of its CPU limit.", ofTask...)
	descMemory      = metrics.Desc("task_memory_bytes", "Memory of a task, without the file pages that the kernel can take back at once.", ofTask...)
	descMemoryLimit = metrics.Desc("task_memory_limit_bytes", "Memory that a task may use, if it has a limit.", ofTask...)
	descTaskRx      = metrics.Desc("task_receive_bytes_total", "Bytes that a task has received.", ofTask...)
	descTaskTx      = metrics.Desc("task_transmit_bytes_total", "Bytes that a task has sent.", ofTask...)
)

// PerTask reads what each task takes of its node. It reads only during a scrape, and keeps nothing between two.
type PerTask struct {
	Tasks      Tasks
	Assignment func() *assignment.Assignment
	Usage      func(ctx context.Context, id string) (runtime.Usage, error)
}

// Collect sends the figures of the tasks that run.
func (c PerTask) Collect(out metrics.Sink) {
	services := c.Assignment().AllServices()
	for id, st := range c.Tasks.Statuses() {
		t, _, ok := c.Tasks.Find(id)
		if !ok || st.PID == 0 || st.State.Ended() {
			continue
		}
		stack := cmp.Or(spec.StackOf(t.Spec.Labels), t.Spec.Labels[spec.LabelProject])
		if s := services.Get(t.Service); s != nil {
			stack = spec.StackOf(s.Spec.Labels)
		}
		stack = strings.ToValidUTF8(stack[:min(len(stack), spec.MaxTaskNameLen)], "")
		labels := []string{id, t.Name, cmp.Or(t.ServiceName(), noService), stack}
		if u, err := c.Usage(context.Background(), id); err == nil { // else it has no control group
			collectUsage(out, u, t.Spec.Resources.NanoCPUs, labels)
		}
		if !ownsNetwork(t) {
			continue
		}
		if l, err := readLinks(st.PID); err == nil { // else it has just ended
			out.Counter(descTaskRx, float64(l.rxBytes), labels...)
			out.Counter(descTaskTx, float64(l.txBytes), labels...)
		}
	}
}

func collectUsage(out metrics.Sink, u runtime.Usage, nanoCPUs int64, labels []string) {
	out.Counter(descCPU, u.CPU.Seconds(), labels...)
	out.Counter(descPeriods, float64(u.Periods), labels...)
	out.Counter(descThrottled, float64(u.ThrottledPeriods), labels...)
	out.Counter(descWaited, u.Throttled.Seconds(), labels...)
	out.Gauge(descMemory, float64(u.Memory), labels...)
	if nanoCPUs > 0 {
		out.Gauge(descCPULimit, float64(nanoCPUs)/1e9, labels...)
	}
	if u.MemoryLimit > 0 {
		out.Gauge(descMemoryLimit, float64(u.MemoryLimit), labels...)
	}
}

// ownsNetwork reports whether the counters of a task's network namespace are its own, and not its node's or another task's.
func ownsNetwork(t spec.Task) bool {
	return t.Spec.NetworkOf == "" && (len(t.Attachments) == 0 || t.Attachments[0].Network != spec.HostNetwork)
}
