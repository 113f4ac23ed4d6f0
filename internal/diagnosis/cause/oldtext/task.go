package oldtext

import (
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

const (
	outcome = `(?:exit status (?P<exit_code>-?\d+)(?:: (?P<output>.+))?|(?P<detail>.+))`
	note    = `(?:; (?P<note>.+))?$`
	choices = `(?:; you can (?P<choices>.+))?$`
)

var (
	restart = pattern(`^(?:(.+); )?restart (\d+) in ([^;]+)$`)

	// Health checks come first, because their output can have any words.
	taskForms = []form{
		{cause.Unhealthy, pattern(`^unhealthy: ` + outcome + `$`)},
		{cause.NotHealthyYet, pattern(`^not healthy yet(?:: ` + outcome + `)?` + note)},
		{cause.NotListening, pattern(`^not listening: takes no new connections` + note)},
		{cause.Idle, pattern(`^listens on no port: takes no connections` + note)},
		{cause.NeverStarted, pattern(`^created, not started yet$`)},
		{cause.NodeDown, pattern(`^(?:its node|node (?P<node>\S+)) is down$`)},
		{cause.WaitsForData, pattern(`^waits for its data: (?P<detail>.*?)` + choices)},
		{cause.WaitsForMove, pattern(`^waits for the move of volume (?P<volume>\S+) to (?P<node>.*)$`)},
		{cause.WaitsForOld, pattern(`^waits for the end of the replica that it replaces$`)},
		{cause.NoNode, pattern(`^(?P<detail>(?:no|\d+) node.*?)` + choices)},
		{cause.Exited, pattern(`^exit status (?P<exit_code>-?\d+)$`)},
		{cause.OutOfMemory, pattern(`^(?P<detail>(?:exit status \d+; )?out of memory.*)`)},
		{cause.CantStart, pattern(`^(?P<detail>exec .*)`)},
		{cause.NoImage, pattern(`^(?P<detail>.*image .*)`)},
		{cause.Other, pattern(`^(?P<detail>.+?)` + choices)},
	}
)

// Task returns the cause of a task's message. That is known, unless known is the zero cause.
func Task(known spec.Cause, message string) spec.Cause {
	if known.Code != "" || message == "" {
		return known
	}
	if m := restart().FindStringSubmatch(message); m != nil {
		return cause.With(read(m[1], taskForms...), cause.Restart, m[2], cause.Delay, m[3])
	}
	return read(message, taskForms...)
}

// Public is cause.Public for a message that may lack its cause. Words alone never make a detail public, except
// those that only the managers write.
func Public(known spec.Cause, message string) spec.Cause {
	c := Task(known, message)
	if known.Code == "" && (c.Code == cause.NoImage || c.Code == cause.OutOfMemory) {
		c.Code = cause.Other
	}
	if c.Code == cause.NoImage && strings.Contains(message, " of PATH (") { // versions up to level 20 gave that code to a missing program
		c.Code = cause.CantStart
	}
	return cause.Public(c)
}

var checkOutput = pattern(`(exit status \d+): .*`)

// WithoutOutput cuts a text off before the output of a health check.
func WithoutOutput(text string) string {
	if !strings.Contains(text, "exit status ") {
		return text
	}
	return checkOutput().ReplaceAllString(text, "$1")
}

// NoSocket reports whether a finding's message says that the program has no listening socket.
func NoSocket(message string) bool { return strings.HasSuffix(message, "on no port") }

// SubjectTask returns the name of the task that is a finding's subject, or "".
func SubjectTask(subject string) string {
	if name, ok := strings.CutPrefix(subject, "task "); ok {
		return name
	}
	return ""
}

// Slot returns the slot of the replica that a warning about a service's volume names, or 0.
func Slot(service, message string) int {
	rest, ok := strings.CutPrefix(message, "replica "+service+".")
	number, _, _ := strings.Cut(rest, " ")
	if slot, err := strconv.Atoi(number); ok && err == nil {
		return slot
	}
	return 0
}
