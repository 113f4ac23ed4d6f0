package serviceflags

import (
	"fmt"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/spec"
)

// resourceSettings are about what a task may take of its node.
var resourceSettings = []setting{
	value[string]{
		name: "limit-cpu", on: tasks, passive: true, help: "limit CPUs of each replica, like 0.5 (0: no limit)",
		run: variant{name: "cpus", help: "number of CPUs the task can use, like 0.5 (0: no limit)"},
		set: func(d *draft, cpus string) error { return d.parseCPUs(&d.resources.NanoCPUs, cpus) },
	},
	value[string]{
		name: "reserve-cpu", passive: true, help: "reserve CPUs for each replica on its node",
		set: func(d *draft, cpus string) error { return d.parseCPUs(&d.resources.ReserveNanoCPUs, cpus) },
	},
	value[int64]{
		name: "cpu-shares", short: "c", on: Run, help: "CPU shares (relative weight; 0: the default, 1024)",
		set: func(d *draft, shares int64) error { d.resources.CPUShares = shares; return nil },
	},
	value[string]{
		name: "cpuset-cpus", on: Run, help: "CPUs in which to allow execution, like 0-2,5",
		set: func(d *draft, cpus string) error { d.resources.CpusetCPUs = cpus; return nil },
	},
	value[string]{
		name: "limit-memory", on: tasks, passive: true, help: "limit memory of each replica, like 512m (0: no limit)",
		run: variant{name: "memory", short: "m", help: "memory limit, like 512m (0: no limit)"},
		set: func(d *draft, size string) error { return d.parseBytes(&d.resources.Memory, size) },
	},
	value[string]{
		name: "memory-swap", on: Run, help: "limit of memory plus swap (default: twice --memory; -1: no limit)",
		set: func(d *draft, size string) error {
			if size == "-1" {
				d.resources.MemorySwap = -1
				return nil
			}
			return d.parseBytes(&d.resources.MemorySwap, size)
		},
	},
	value[string]{
		name: "memory-reservation", on: Run,
		help: "memory soft limit: memory up to this size is protected when the node runs short",
		set:  func(d *draft, size string) error { return d.parseBytes(&d.resources.MemoryLow, size) },
	},
	value[string]{
		name: "reserve-memory", passive: true, help: "reserve memory for each replica on its node",
		set: func(d *draft, size string) error { return d.parseBytes(&d.resources.ReserveMemory, size) },
	},
	value[int64]{
		name: "limit-pids", on: tasks, passive: true, help: "limit processes and threads of each replica " + pidsValues,
		run: variant{name: "pids-limit", help: "limit of processes and threads " + pidsValues},
		set: func(d *draft, n int64) error { d.resources.Pids = n; return nil },
	},
	value[int]{
		name: "oom-score-adj", on: tasks, passive: true, help: "adjust the kernel's OOM preferences, -1000 to 1000",
		set: func(d *draft, score int) error { d.resources.OOMScoreAdj = score; return nil },
	},
	rule{tasks, func(d *draft) error {
		d.Spec.Task.Resources = api.Resources(d.resources)
		return d.resources.Validate()
	}},
}

var pidsValues = fmt.Sprintf("(0: the default, %d; -1: no limit)", spec.DefaultPids)

func (d *draft) parseCPUs(to *int64, cpus string) (err error) {
	*to, err = spec.ParseCPUs(cpus)
	return d.named(err)
}

func (d *draft) parseBytes(to *int64, size string) (err error) {
	*to, err = spec.ParseBytes(size)
	return d.named(err)
}
