package access

import (
	"encoding/json"
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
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
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case seeOf(f) < see:
			m.Clear(f)
		case f.Kind() == protoreflect.StringKind && !f.IsList():
			m.Set(f, protoreflect.ValueOfString(withoutOutput(v.String())))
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
		for key, text := range v.Attributes {
			v.Attributes[key] = withoutOutput(text)
		}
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

// checkOutput matches a message with the output of a health check, which counts as a log.
var checkOutput = regexp.MustCompile(`(?s)(exit status \d+): .*`)

func withoutOutput(text string) string {
	if !strings.Contains(text, "exit status ") {
		return text
	}
	return checkOutput.ReplaceAllString(text, "$1")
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
