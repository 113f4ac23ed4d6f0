// Package advice has the commands that doctor, the notes of tasks and errors propose, if they change something. Each
// is a value, so that a scenario can follow it: see docs/design/scenarios.md.
package advice

import (
	"slices"

	"github.com/shoalnet/shoal/internal/base/shellcmd"
)

// Command is a command of shoal that leads out of one kind of state.
type Command struct {
	Name   string // by which the verb "follow" of scenarios finds it
	Format string // its words after "shoal", for fmt. The user replaces those in capitals
}

// For returns the command for some objects, in single quotes. It quotes the arguments as [shellcmd.Command] does.
func (c Command) For(args ...any) string {
	return "'shoal " + shellcmd.Command(c.Format, args...) + "'"
}

var all []Command

func define(name, format string) Command {
	all = append(all, Command{name, format})
	return all[len(all)-1]
}

// All returns every Command.
func All() []Command { return slices.Clone(all) }
