package serviceflags

import (
	"fmt"
	"time"

	shellquote "github.com/kballard/go-shellquote"

	"github.com/shoalnet/shoal/spec"
)

// processSettings are about how a task's program is started and stopped.
var processSettings = []setting{
	value[string]{
		name: "args", on: Update, help: "service command arguments, quoted as in a shell",
		set: func(d *draft, line string) error {
			words, err := shellquote.Split(line)
			if err != nil {
				return fmt.Errorf("--args %q: %w", line, err)
			}
			d.SetArgs(words)
			return nil
		},
	},
	value[string]{
		name: "user", short: "u", on: tasks | Exec, help: "user name or UID, and optionally group: NAME[:GROUP]",
		set: func(d *draft, user string) error { d.Spec.Task.User = spec.Text(user); return nil },
	},
	value[string]{
		name: "workdir", short: "w", on: tasks | Exec, help: "working directory of the command",
		set: func(d *draft, dir string) error { d.Spec.Task.Dir = spec.Text(dir); return nil },
	},
	value[bool]{
		name: "tty", short: "t", on: tasks | Exec, help: "allocate a pseudo-terminal for each replica",
		run: variant{help: "allocate a pseudo-terminal"},
		set: func(d *draft, tty bool) error { d.Spec.Task.Tty = tty; return nil },
	},
	value[string]{
		name: "stop-signal", on: tasks, help: "signal to stop the task (default SIGTERM)",
		update: variant{help: "signal to stop the task"},
		set: func(d *draft, signal string) error {
			d.Spec.Task.StopSignal = signal
			_, err := spec.ParseSignal(signal)
			return d.named(err)
		},
	},
	value[time.Duration]{
		name: "stop-grace-period", help: "time to wait before force killing a task",
		def: spec.DefaultStopGrace, always: true, update: variant{noDefault: true},
		set: setStopGrace,
	},
	value[int]{
		name: "stop-timeout", on: Run, help: "seconds to wait before force killing the task",
		def: int(spec.DefaultStopGrace / time.Second), always: true,
		set: func(d *draft, seconds int) error { return setStopGrace(d, time.Duration(seconds)*time.Second) },
	},
}

func setStopGrace(d *draft, grace time.Duration) error {
	if d.updating() || !d.attached() { // attached containers get no default: Shoal doesn't stop them
		d.Spec.Task.StopGraceMs = spec.ExplicitDuration(grace).Milliseconds()
	}
	return nil
}
