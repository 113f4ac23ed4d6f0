// Package serviceflags declares the settings of services and tasks as flags, once for 'svc create', 'svc update',
// 'run' and 'exec'.
//
// Each file lists the settings of one topic. A setting is one entry: a [value], or a [list], which 'svc update' has
// as NAME-add and NAME-rm. 'svc update' applies the given flags to a copy of the service's spec. The other commands
// apply them to an empty spec. A plain setting looks like this:
//
//	value[int32]{
//		name: "restart-max-attempts", help: "maximum number of restarts before giving up (0: no limit)",
//		set: func(d *draft, n int32) error { d.Spec.RestartMax = n; return nil },
//	},
package serviceflags
