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

// Stream is a call whose first message was read before its handler starts.
type Stream struct {
	connect.StreamingHandlerConn
	First proto.Message
	// Sending sees each message before it is sent, and may change it. It may be nil.
	Sending func(proto.Message)

	replayed bool
}

// ReadFirst reads the first message of a call.
func ReadFirst(conn connect.StreamingHandlerConn) (*Stream, error) {
	method, ok := conn.Spec().Schema.(protoreflect.MethodDescriptor)
	if !ok {
		return nil, connect.NewError(connect.CodeInternal, errors.New("the call has no schema"))
	}
	first, err := NewRequest(method)
	if err == nil {
		err = conn.Receive(first)
	}
	return &Stream{StreamingHandlerConn: conn, First: first}, err
}

// Receive implements connect.StreamingHandlerConn.
func (s *Stream) Receive(msg any) error {
	if m, ok := msg.(proto.Message); ok && !s.replayed {
		s.replayed = true
		proto.Merge(m, s.First)
		return nil
	}
	return s.StreamingHandlerConn.Receive(msg)
}

// Send implements connect.StreamingHandlerConn.
func (s *Stream) Send(msg any) error {
	if m, ok := msg.(proto.Message); ok && s.Sending != nil && m.ProtoReflect().IsValid() {
		m = proto.Clone(m) // other streams send the same events
		s.Sending(m)
		msg = m
	}
	return s.StreamingHandlerConn.Send(msg)
}
