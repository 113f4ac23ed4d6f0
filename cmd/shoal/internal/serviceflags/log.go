package serviceflags

import (
	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/spec"
)

const logOptHelp = "logging driver option (repeatable): max-size=SIZE of each log file (default 10m), " +
	"max-file=NUMBER of log files (default 3), tag=NAME for journald and syslog, labels=KEYS and env=KEYS for " +
	"journald, syslog-address=URL, syslog-facility=NAME, or syslog-format=rfc5424"

// logSettings are about how a task's output is stored. As in Docker, a new driver drops the old one's options.
var logSettings = []setting{
	value[string]{
		name: "log-driver", on: tasks,
		help:  "logging driver: json-file or local (files on the node), journald or syslog (these files, too), or none",
		check: func(driver string) error { _, err := spec.ParseLog(driver, nil); return err },
		set:   func(d *draft, driver string) error { return setLog(d, driver, nil) },
	},
	value[[]string]{
		name: "log-opt", on: tasks, help: logOptHelp,
		update: variant{help: logOptHelp + "; replaces all earlier options"},
		check:  checkLogOptions,
		set:    func(d *draft, opts []string) error { return setLog(d, d.Spec.Task.Log.GetDriver(), opts) },
	},
}

// checkLogOptions accepts options that suit any driver: an update may keep the service's.
func checkLogOptions(opts []string) error {
	_, err := spec.ParseLog(spec.LogSyslog, opts)
	if _, other := spec.ParseLog(spec.LogJournald, opts); other == nil {
		return nil
	}
	return err
}

func setLog(d *draft, driver string, opts []string) error {
	log, err := spec.ParseLog(driver, opts)
	d.Spec.Task.Log = api.LogConfig(log)
	return err
}
