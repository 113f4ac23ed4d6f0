package access

import (
	"encoding/json"
	"maps"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/cause"
	"github.com/shoalnet/shoal/internal/cause/oldtext"
	"github.com/shoalnet/shoal/spec"
)

// Hidden stands for the value of a variable that the reader may not see.
const Hidden = "(hidden)"

// Hide removes from an answer what its reader may not see. The reader sees all of the messages for which own is true.
// own may be nil. Answers share maps and lists with the state, so Hide changes a copy, and moves that into m.
func Hide(m proto.Message, see See, own func(proto.Message) bool) {
	c := proto.Clone(m)
	hide(c.ProtoReflect(), see, own)
	proto.Reset(m)
	proto.Merge(m, c)
}

func hide(m protoreflect.Message, see See, own func(proto.Message) bool) {
	if own != nil && own(m.Interface()) {
		return
	}
	var env []string
	if t, ok := m.Interface().(*shoalv1.TaskSpec); ok && see == Viewable {
		env = withoutValues(t.Env)
		defer func() { t.Env = env }()
	}
	hideByCause(m.Interface())
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case seeOf(f) < see:
			m.Clear(f)
		case f.Kind() == protoreflect.StringKind && !f.IsList():
			m.Set(f, protoreflect.ValueOfString(oldtext.WithoutOutput(v.String())))
		default:
			eachMessage(f, v, func(inner protoreflect.Message) { hide(inner, see, own) })
		}
		return true
	})
	switch v := m.Interface().(type) {
	case *shoalv1.Event:
		if action, _, ok := strings.Cut(v.Action, ":"); ok && strings.HasPrefix(action, "exec_") {
			v.Action = action // the rest is a command line
		}
		hideQuoted(v.Attributes)
	case *shoalv1.Cause:
		delete(v.Args, cause.Output)
		if detail := v.Args[cause.Detail]; oldtext.WithoutOutput(detail) != detail {
			v.Args = map[string]string{cause.Detail: detail} // the message ends within it
		}
		hideQuoted(v.Args)
	case *shoalv1.ImageInspectResponse:
		v.Config = hideImage(v.Config)
	}
}

func withoutValues(env []string) (out []string) {
	for _, e := range env {
		if key, _, ok := strings.Cut(e, "="); ok {
			e = key + "=" + Hidden
		}
		out = append(out, e)
	}
	return out
}

// hideByCause applies hideOutput to the messages that have a task's cause.
func hideByCause(m proto.Message) {
	switch v := m.(type) {
	case *shoalv1.TaskStatus:
		v.Message = hideOutput(v.Message, v.Cause)
	case *shoalv1.UpdateStatus:
		v.Message = hideOutput(v.Message, v.Cause)
	case *shoalv1.LocalTask:
		v.Error = hideOutput(v.Error, v.Cause)
	case *shoalv1.Event:
		if message, ok := v.Attributes["message"]; ok {
			v.Attributes["message"] = hideOutput(message, v.Cause)
		}
	}
}

// hideOutput removes the output of a health check, which counts as a log, from a cause and from the message that
// quotes it. The message ends where the output began, so the arguments of its rest go, too.
func hideOutput(message string, c *shoalv1.Cause) string {
	if c.GetArgs()[cause.Output] == "" {
		return message
	}
	whole := cause.Outcome(api.ToCause(c))
	maps.DeleteFunc(c.Args, func(name, _ string) bool { return name != cause.ExitCode })
	if before, _, found := strings.Cut(message, whole); found && whole != "" {
		return before + cause.Outcome(api.ToCause(c))
	}
	return cause.Text(api.ToCause(c)) // a node with other words has made the message
}

// hideQuoted removes the output of health checks from texts that come without their cause.
func hideQuoted(texts map[string]string) {
	for key, text := range texts {
		texts[key] = oldtext.WithoutOutput(text)
	}
}

// hideImage returns an image's configuration without the values of variables, also those in its history.
func hideImage(config []byte) []byte {
	var all map[string]any
	if json.Unmarshal(config, &all) != nil {
		return nil
	}
	delete(all, "history")
	delete(all, "container_config")
	if inner, ok := all["config"].(map[string]any); ok {
		list, _ := inner["Env"].([]any)
		var env []string
		for _, e := range list {
			text, _ := e.(string)
			env = append(env, text)
		}
		inner["Env"] = withoutValues(env)
	}
	out, _ := json.Marshal(all) // it was JSON
	return out
}

// Own returns the function for Hide that knows a user's objects. service tells whether the service of an ID is theirs.
func Own(u spec.User, service func(id string) bool) func(proto.Message) bool {
	return func(m proto.Message) bool {
		switch v := m.(type) {
		case *shoalv1.Service:
			return u.Deploys(spec.StackOf(v.GetSpec().GetLabels()))
		case *shoalv1.Blob:
			return u.Deploys(spec.StackOf(v.GetLabels()))
		case *shoalv1.Task:
			return service(v.GetService())
		case *shoalv1.LocalTask:
			return service(v.GetTask().GetService())
		}
		return false
	}
}
