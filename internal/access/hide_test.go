package access

import (
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/cause"
	"github.com/shoalnet/shoal/spec"
)

// TestHideCause checks that neither a message, in whatever words, nor its arguments show a health check's output.
func TestHideCause(t *testing.T) {
	check := cause.New(cause.Unhealthy, cause.ExitCode, "1", cause.Output, "SECRET", cause.Note, "SECRET")
	quoted := cause.With(cause.Otherf("a: exit status 1: SECRET"), cause.Choices, "SECRET")
	for _, c := range []struct {
		why           spec.Cause
		message, want string
	}{
		{check, "update paused: " + cause.Text(check), "update paused: unhealthy: exit status 1"},
		{check, "its check printed SECRET", "unhealthy: exit status 1"},
		{quoted, cause.Text(quoted), "a: exit status 1"},
	} {
		why := api.Cause(c.why)
		for _, m := range []proto.Message{
			&shoalv1.Task{Status: &shoalv1.TaskStatus{Message: c.message, Cause: why}},
			&shoalv1.Service{UpdateStatus: &shoalv1.UpdateStatus{Message: c.message, Cause: why}},
			&shoalv1.LocalTask{Error: c.message, Cause: why},
			&shoalv1.Event{Attributes: map[string]string{"message": c.message}, Cause: why},
		} {
			Hide(m, Viewable, nil)
			got := prototext.Format(m)
			if strings.Contains(got, "SECRET") || !strings.Contains(got, strconv.Quote(c.want)) ||
				!strings.Contains(got, strconv.Quote(c.why.Code)) {
				t.Errorf("the role view sees %s, want the message %q", got, c.want)
			}
		}
		if api.ToCause(why) != c.why {
			t.Errorf("the cause that other readers share has become %v", why)
		}
	}
}
