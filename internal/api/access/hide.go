package access

import (
	"encoding/json"
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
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
		case f.IsMap() && f.MapKey().Kind() == protoreflect.StringKind && f.MapValue().Kind() == protoreflect.StringKind:
			hideRouteOptions(v.Map())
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
		hideQuoted(v.Attributes)
	case *shoalv1.Cause:
		delete(v.Args, cause.Output)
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

// hideByCause leaves only the public part of a task's cause, in the messages that have or quote one.
func hideByCause(m proto.Message) {
	switch v := m.(type) {
	case *shoalv1.TaskStatus:
		v.Message, v.Cause = public(v.Message, v.Cause)
	case *shoalv1.UpdateStatus:
		if v.Cause != nil { // else it quotes no task
			v.Message, v.Cause = public(v.Message, v.Cause)
		}
	case *shoalv1.LocalTask:
		v.Error, v.Cause = public(v.Error, v.Cause)
	case *shoalv1.Event:
		if message, ok := v.Attributes["message"]; ok && (v.Type == "task" || v.Cause != nil) {
			v.Attributes["message"], v.Cause = public(message, v.Cause)
		}
	}
}

// public returns the public part of a cause, and a message that quotes no more than that. A message without a cause
// can hold anything, so all of it is withheld.
func public(message string, wire *shoalv1.Cause) (string, *shoalv1.Cause) {
	whole := api.ToCause(wire)
	if whole.Code == "" {
		whole = cause.New(cause.Other, cause.Detail, message)
	}
	part := cause.Public(whole)
	if part == whole {
		return message, wire
	}
	if wire != nil {
		wire = api.Cause(part)
	}
	if before, _, found := strings.Cut(message, cause.Text(whole)); found {
		return before + cause.Text(part), wire
	}
	return cause.Text(part), wire // a node with other words has made the message
}

// checkOutput matches what cause.Outcome says of a health check.
var checkOutput = regexp.MustCompile(`(?s)(exit status \d+): .*`)

// withoutOutput cuts a text off before the output of a health check. It guards the texts that quote a task's message
// without its cause.
func withoutOutput(text string) string {
	if !strings.Contains(text, "exit status ") {
		return text
	}
	return checkOutput.ReplaceAllString(text, "$1")
}

// hideQuoted removes the output of health checks from texts.
func hideQuoted(texts map[string]string) {
	for key, text := range texts {
		texts[key] = withoutOutput(text)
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
		case *shoalv1.ShowFormerDeployResponse:
			return u.Deploys(v.GetStack())
		case *shoalv1.ListDeploysResponse:
			return u.Deploys(v.GetStack())
		case *shoalv1.Task:
			return service(v.GetService())
		case *shoalv1.LocalTask:
			return service(v.GetTask().GetService())
		}
		return false
	}
}
