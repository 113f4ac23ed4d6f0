package serviceflags

import (
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// Modes are the values of --mode.
var Modes = []string{spec.ModeReplicated, spec.ModeGlobal, spec.ModeReplicatedJob, spec.ModeGlobalJob}

// replicaSettings are about how many tasks a service has.
var replicaSettings = []setting{
	value[int32]{
		name: "replicas", help: "number of tasks", def: 1, always: true, update: variant{noDefault: true},
		set: func(d *draft, n int32) error {
			if (d.attached() || d.backed()) && !d.updating() {
				return nil // a service that runs nothing gets no default
			}
			return d.SetReplicas(n)
		},
	},
	value[string]{
		name: "mode", on: Create, def: spec.ModeReplicated, choices: Modes,
		help: "service mode: replicated, global (one task per node), replicated-job or global-job " +
			"(tasks that run to completion)",
		set: setMode,
	},
	value[int32]{
		name: "max-concurrent", help: "number of job tasks to run concurrently (default: all)",
		update: variant{help: "number of job tasks to run concurrently (0: all)"},
		set:    func(d *draft, n int32) error { d.Spec.MaxConcurrent = n; return nil },
	},
}

func setMode(d *draft, mode string) error {
	if mode != spec.ModeReplicated { // the default is stored as empty
		d.Spec.Mode = mode
	}
	if (spec.ServiceSpec{Mode: mode}).Global() {
		if d.flags.cmd.Flags().Changed("replicas") {
			return client.ErrReplicas
		}
		d.Spec.Replicas = 0
	}
	return nil
}
