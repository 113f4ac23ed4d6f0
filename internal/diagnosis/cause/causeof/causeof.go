// Package causeof returns the causes in the API's messages and errors.
package causeof

import (
	"errors"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// Task returns the cause of a task's message.
func Task(t *shoalv1.Task) spec.Cause {
	return api.ToCause(t.GetStatus().GetCause())
}

// Program returns why a task's program last failed to start, or was ended by the machine.
func Program(t *shoalv1.LocalTask) spec.Cause {
	return api.ToCause(t.GetCause())
}

// Event returns the cause of the message of a task's event.
func Event(e *shoalv1.Event) spec.Cause {
	return api.ToCause(e.GetCause())
}

// Check returns the cause of a warning or an error of doctor.
func Check(c *shoalv1.DoctorResponse_Check) spec.Cause {
	return api.ToCause(c.GetCause())
}

// Trace returns why a node refuses or drops a packet.
func Trace(r *shoalv1.TraceResponse) spec.Cause {
	return api.ToCause(r.GetCause())
}

// Fault returns why a node can't do all that a service or task needs.
func Fault(f *shoalv1.NodeFault) spec.Cause {
	return api.ToCause(f.GetCause())
}

// Copy returns why a copy of files failed.
func Copy(r *shoalv1.CopyResponse) spec.Cause {
	return api.ToCause(r.GetCause())
}

// Pull returns the cause of a pull's progress.
func Pull(r *shoalv1.ImagePullResponse) spec.Cause {
	return api.ToCause(r.GetCause())
}

// Error returns the cause of a call's error. It returns the zero cause for nil.
func Error(err error) spec.Cause {
	called, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return cause.In(err)
	}
	for _, detail := range called.Details() {
		value, _ := detail.Value() // nil for a type of a newer version
		if c, ok := value.(*shoalv1.Cause); ok {
			return api.ToCause(c)
		}
	}
	return spec.Cause{}
}
