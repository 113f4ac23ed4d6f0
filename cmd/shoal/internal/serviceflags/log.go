package serviceflags

import (
	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/spec"
)

const logOptHelp = "logging driver option (repeatable): max-size=SIZE of each log file (default 10m), " +
	"or max-file=NUMBER of log files (default 3)"

// logSettings are about how a task's output is stored. As in Docker, a new driver drops the old one's options.
var logSettings = []setting{
	value[string]{
		name: "log-driver", on: tasks,
		help:  "logging driver: json-file or local (both store the output in files on the node)",
		check: func(driver string) error { _, err := spec.ParseLog(driver, nil); return err },
		set:   func(d *draft, driver string) error { return setLog(d, driver, nil) },
	},
	value[[]string]{
		name: "log-opt", on: tasks, help: logOptHelp,
		update: variant{help: logOptHelp + "; replaces all earlier options"},
		check:  func(opts []string) error { _, err := spec.ParseLog("", opts); return err },
		set:    func(d *draft, opts []string) error { return setLog(d, d.Spec.Task.Log.GetDriver(), opts) },
	},
}

func setLog(d *draft, driver string, opts []string) error {
	log, err := spec.ParseLog(driver, opts)
	d.Spec.Task.Log = api.LogConfig(log)
	return err
}
