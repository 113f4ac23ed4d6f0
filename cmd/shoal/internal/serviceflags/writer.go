package serviceflags

import (
	"time"

	"github.com/shoalnet/shoal/spec"
)

// writerSettings are about replicas that must never run beside their replacements.
var writerSettings = []setting{
	value[bool]{
		name: "single-writer",
		help: "replace a replica on shared storage without waiting for its node: it stops when its node can't reach the managers; " +
			"false lets several tasks write to the same files",
		set: func(d *draft, on bool) error {
			d.Spec.Task.SingleWriter, d.Spec.SharesFiles = on, !on
			if !on {
				d.Spec.Task.WriterLeaseMs = 0
			}
			return nil
		},
	},
	value[time.Duration]{
		name: "writer-lease", def: spec.DefaultWriterLease, update: variant{noDefault: true},
		help: "how long a single writer runs on without the managers, like 1m; its replacement waits 1.5 times as long",
		set: func(d *draft, lease time.Duration) error {
			d.Spec.Task.WriterLeaseMs = lease.Milliseconds()
			return spec.ValidateWriterLease(lease)
		},
	},
}
