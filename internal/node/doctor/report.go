package doctor

import (
	"strings"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// Finding is one line of doctor's result.
type Finding struct {
	Status, Message, Hint string
	Cause                 spec.Cause // of a warning or a problem
}

// Because returns f with a cause, by which the findings of several nodes are joined. args are names and values in turn.
func (f Finding) Because(code string, args ...string) Finding {
	f.Cause = cause.New(code, args...)
	return f
}

// OK returns the finding that something works.
func OK(message string) Finding { return Finding{Status: "ok", Message: message} }

// Warn returns a warning. message says what is wrong and its effect, and hint says what to do.
func Warn(message, hint string) Finding {
	return Finding{"warn", message, hint, cause.New(cause.Other)}
}

// Error returns a problem, which makes 'shoal doctor' fail. Its arguments are those of Warn.
func Error(message, hint string) Finding {
	return Finding{"error", message, hint, cause.New(cause.Other)}
}

// OneLine joins a text's lines.
func OneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// Report collects the findings of one run.
type Report struct{ resp *shoalv1.DoctorResponse }

// Add adds findings under the name that users see before them.
func (r *Report) Add(name string, findings ...Finding) {
	for _, f := range findings {
		r.resp.Checks = append(r.resp.Checks,
			&shoalv1.DoctorResponse_Check{Name: name, Status: f.Status, Message: f.Message, Hint: f.Hint, Cause: api.Cause(f.Cause)})
	}
}

// AddObject adds the state of a kernel object.
func (r *Report) AddObject(o *shoalv1.DoctorResponse_Object) {
	r.resp.Objects = append(r.resp.Objects, o)
}
