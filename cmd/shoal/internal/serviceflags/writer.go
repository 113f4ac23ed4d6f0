package serviceflags

import (
	"time"

	"github.com/shoalnet/shoal/spec"
)

// writerSettings are about replicas that must never run beside their replacements.
var writerSettings = []setting{
	value[bool]{
		name: "single-writer",
		help: "start a replacement only when the old replica has certainly stopped; " +
			"a replica stops when its node can't reach the managers",
		set: func(d *draft, on bool) error {
			if d.Spec.Task.SingleWriter = on; !on {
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
