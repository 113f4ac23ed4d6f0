package findings

import (
	"cmp"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

// Of returns the finding about a task's program, unless that may still be starting; nil: there is none.
func Of(t *shoalv1.Task) *Finding {
	if f := t.GetFinding(); !f.GetEarly() {
		return f
	}
	return nil
}

// Partial reports whether some connections work despite a finding.
func Partial(f *Finding) bool {
	return slices.Contains([]string{Family, Address, Setup, MTU, CutOff, Rule}, f.GetKind())
}

// Compare orders findings: the worst first, and early ones last.
func Compare(a, b *Finding) int {
	rank := func(f *Finding) int {
		switch {
		case f.GetEarly():
			return 2
		case Partial(f):
			return 1
		}
		return 0
	}
	return cmp.Compare(rank(a), rank(b))
}

// Line returns a finding with its hint.
func Line(f *Finding) string {
	text := strings.TrimSuffix(f.GetMessage()+": "+f.GetHint(), ": ")
	if f.GetEarly() {
		return "so far " + f.GetMessage()
	}
	return text
}

// Message returns a task's status message, with its finding. The status only knows whether the
// program takes connections, so the finding replaces "listens on no port".
func Message(t *shoalv1.Task) string {
	message, f := t.GetStatus().GetMessage(), t.GetFinding()
	if f == nil || f.Early && f.NoSocket {
		return message
	}
	if c := causeof.Task(t); c.Code == cause.Idle {
		message = c.Arg(cause.Note)
	}
	return strings.TrimSuffix(Line(f)+"; "+message, "; ")
}

// Unready returns why a running task without a finding takes no new connections: it has stopped listening, fails its
// health check, or is paused. Otherwise it returns "".
func Unready(t *shoalv1.Task) string {
	st := t.GetStatus()
	if t.GetDesired() != spec.DesiredRunning || st.GetState() != spec.TaskRunning.String() || Of(t) != nil {
		return ""
	}
	if st.GetHealth() == spec.HealthUnhealthy || st.GetPaused() && t.GetService() != "" || causeof.Task(t).Code == cause.NotListening {
		return st.GetMessage()
	}
	return ""
}
