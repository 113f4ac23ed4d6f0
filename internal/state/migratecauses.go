package state

import (
	"regexp"
	"strings"
	"sync"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// Releases up to 0.3.0 stored messages without a cause. The replay of their successors' logs guesses it from the
// words, as these did, and migrateCauses then stores it. The words here never change.

// migrateCauses gives each task's message its cause, and cuts the output of health checks off the messages that quote
// a task. Viewers must not see that output.
func migrateCauses(s *State) {
	for _, t := range s.tasks {
		t.Status.Cause = guessSafely(t.Status.Cause, t.Status.Message)
	}
	for _, v := range s.services {
		if u := v.Update; u != nil && u.Cause.Code == "" {
			v.Update = new(*u)
			v.Update.Message = withoutOutput(u.Message)
		}
		if c := v.Canary; c != nil {
			v.Canary = new(*c)
			v.Canary.Message = withoutOutput(c.Message)
		}
	}
	for _, m := range s.volumes.moves {
		m.Message = withoutOutput(m.Message)
	}
}

var checkOutput = pattern(`(exit status \d+): .*`)

func withoutOutput(text string) string { return checkOutput().ReplaceAllString(text, "$1") }

// pattern compiles an expression at its first use, which most processes never come to.
func pattern(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile("(?s)" + expr) })
}

const (
	outcomeText = `(?:exit status (?P<exit_code>-?\d+)(?:: (?P<output>.+))?|(?P<detail>.+))`
	noteText    = `(?:; (?P<note>.+))?$`
	choicesText = `(?:; you can (?P<choices>.+))?$`
)

var restartText = pattern(`^(?:(.+); )?restart (\d+) in ([^;]+)$`)

// oldMessages have a named group for each argument of their causes. Health checks come first, because their output can
// have any words.
var oldMessages = []struct {
	code    string
	pattern func() *regexp.Regexp
}{
	{cause.Unhealthy, pattern(`^unhealthy: ` + outcomeText + `$`)},
	{cause.NotHealthyYet, pattern(`^not healthy yet(?:: ` + outcomeText + `)?` + noteText)},
	{cause.NotListening, pattern(`^not listening: takes no new connections` + noteText)},
	{cause.Idle, pattern(`^listens on no port: takes no connections` + noteText)},
	{cause.NeverStarted, pattern(`^created, not started yet$`)},
	{cause.NodeDown, pattern(`^(?:its node|node (?P<node>\S+)) is down$`)},
	{cause.WaitsForData, pattern(`^waits for its data: (?P<detail>.*?)` + choicesText)},
	{cause.WaitsForMove, pattern(`^waits for the move of volume (?P<volume>\S+) to (?P<node>.*)$`)},
	{cause.WaitsForOld, pattern(`^waits for the end of the replica that it replaces$`)},
	{cause.NoNode, pattern(`^(?P<detail>(?:no|\d+) node.*?)` + choicesText)},
	{cause.Exited, pattern(`^exit status (?P<exit_code>-?\d+)$`)},
	{cause.OutOfMemory, pattern(`^(?P<detail>(?:exit status \d+; )?out of memory.*)`)},
	{cause.CantStart, pattern(`^(?P<detail>exec .*)`)},
	{cause.NoImage, pattern(`^(?P<detail>.*image .*)`)},
	{cause.Other, pattern(`^(?P<detail>.+?)` + choicesText)},
}

// guessCause returns the cause of a task's message. That is known, unless known is the zero cause.
func guessCause(known spec.Cause, message string) spec.Cause {
	if known.Code != "" || message == "" {
		return known
	}
	if m := restartText().FindStringSubmatch(message); m != nil {
		return cause.With(readOldMessage(m[1]), cause.Restart, m[2], cause.Delay, m[3])
	}
	return readOldMessage(message)
}

// guessSafely is guessCause for a cause that viewers get. Words alone make no detail public, except the managers' own.
func guessSafely(known spec.Cause, message string) spec.Cause {
	c := guessCause(known, message)
	if known.Code == "" && (c.Code == cause.NoImage || c.Code == cause.OutOfMemory) {
		c.Code = cause.Other
	}
	if c.Code == cause.NoImage && strings.Contains(message, " of PATH (") { // 0.4.0 gave that code to a missing program
		c.Code = cause.CantStart
	}
	return c
}

// readOldMessage returns the cause of the first pattern that matches a text, or the zero cause.
func readOldMessage(text string) spec.Cause {
	for _, old := range oldMessages {
		m := old.pattern().FindStringSubmatch(text)
		if m == nil {
			continue
		}
		var args []string
		for i, name := range old.pattern().SubexpNames() {
			if name != "" {
				args = append(args, name, m[i])
			}
		}
		return cause.New(old.code, args...)
	}
	return spec.Cause{}
}
