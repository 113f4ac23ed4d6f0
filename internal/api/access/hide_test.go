package access

import (
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// TestHideCause checks that neither a message, in whatever words, nor its arguments show what a program, a mount or a
// variable has written.
func TestHideCause(t *testing.T) {
	check := cause.New(cause.Unhealthy, cause.ExitCode, "1", cause.Output, "SECRET", cause.Note, "SECRET")
	mount := cause.With(cause.Otherf(`mount (options "secret=SECRET")`), cause.Choices, "SECRET")
	start := cause.New(cause.CantStart, cause.Detail, "invalid variable SECRET", cause.Restart, "2", cause.Delay, "1s")
	newer := cause.New("of-a-newer-node", cause.Detail, "SECRET")
	pull := cause.Progressf("pulling web")
	for _, c := range []struct {
		why           spec.Cause
		message, want string
	}{
		{check, "update paused: " + cause.Text(check), "update paused: unhealthy: exit status 1"},
		{check, "its check printed SECRET", "unhealthy: exit status 1"},
		{mount, cause.Text(mount), cause.Withheld},
		{start, cause.Text(start), cause.Withheld + "; restart 2 in 1s"},
		{newer, "SECRET", cause.Withheld},
		{pull, "pulling web", "pulling web"},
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

func TestHideMessageWithoutCause(t *testing.T) {
	for _, message := range []string{`volume v: mount of image x (options "secret=SECRET")`, "exec SECRET", "unhealthy: exit status 1: SECRET"} {
		st := &shoalv1.TaskStatus{Message: message}
		if Hide(st, Viewable, nil); strings.Contains(st.Message, "SECRET") || st.Message == "" || st.Cause != nil {
			t.Errorf("of %q the role view sees %v", message, st)
		}
	}
}
