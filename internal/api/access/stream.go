package access

import (
	"errors"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// NewRequest returns an empty request of a method.
func NewRequest(method protoreflect.MethodDescriptor) (proto.Message, error) {
	t, err := protoregistry.GlobalTypes.FindMessageByName(method.Input().FullName())
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	return t.New().Interface(), nil
}

// stream is a call whose first message was read before its handler starts.
type stream struct {
	connect.StreamingHandlerConn
	first proto.Message
	// sending sees each message before it is sent, and may change it.
	sending func(proto.Message)

	replayed bool
}

// readFirst reads the first message of a call.
func readFirst(conn connect.StreamingHandlerConn) (*stream, error) {
	method, ok := conn.Spec().Schema.(protoreflect.MethodDescriptor)
	if !ok {
		return nil, connect.NewError(connect.CodeInternal, errors.New("the call has no schema"))
	}
	first, err := NewRequest(method)
	if err == nil {
		err = conn.Receive(first)
	}
	return &stream{StreamingHandlerConn: conn, first: first}, err
}

// Receive implements connect.StreamingHandlerConn.
func (s *stream) Receive(msg any) error {
	if m, ok := msg.(proto.Message); ok && !s.replayed {
		s.replayed = true
		proto.Merge(m, s.first)
		return nil
	}
	return s.StreamingHandlerConn.Receive(msg)
}

// Send implements connect.StreamingHandlerConn.
func (s *stream) Send(msg any) error {
	if m, ok := msg.(proto.Message); ok && m.ProtoReflect().IsValid() {
		m = proto.Clone(m) // other streams send the same events
		s.sending(m)
		msg = m
	}
	return s.StreamingHandlerConn.Send(msg)
}
