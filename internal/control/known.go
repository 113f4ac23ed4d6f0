package control

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// known is an interceptor that refuses users' calls with fields which this build does
// not know.
type known struct{ self spec.Node }

// WrapUnary implements connect.Interceptor.
func (k known) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		if !calls.Of(req.Spec().Procedure).Has(calls.Tolerant) {
			if at := unknownFields(rpc.Message(req).ProtoReflect(), ""); len(at) > 0 {
				return nil, connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("the leader %s (%s, feature level %d) doesn't support a part of the command (%s): upgrade Shoal on the managers first",
					k.self.Name, k.self.Build, state.Level, strings.Join(at, ", ")))
			}
		}
		return next(ctx, req)
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (known) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// WrapStreamingHandler implements connect.Interceptor: streams only tell.
func (known) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

// maxUnknown are named.
const maxUnknown = 5

// unknownFields names the fields of a message, at any depth, that its type has not:
// "spec.task.field 99".
func unknownFields(m protoreflect.Message, path string) []string {
	var out []string
	for b := m.GetUnknown(); len(b) > 0; {
		num, _, n := protowire.ConsumeField(b)
		if n < 0 {
			break
		}
		if f := fmt.Sprintf("%sfield %d", path, num); len(out) == 0 || out[len(out)-1] != f {
			out = append(out, f)
		}
		b = b[n:]
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		at := path + string(f.Name()) + "."
		switch {
		case f.IsMap():
			if f.MapValue().Message() != nil {
				v.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
					out = append(out, unknownFields(v.Message(), at)...)
					return len(out) < maxUnknown
				})
			}
		case f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				out = append(out, unknownFields(v.List().Get(i).Message(), at)...)
			}
		default:
			out = append(out, unknownFields(v.Message(), at)...)
		}
		return len(out) < maxUnknown
	})
	slices.Sort(out)
	return out[:min(len(out), maxUnknown)]
}
