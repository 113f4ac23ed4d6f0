package rpc

import (
	"fmt"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// message carries the request or the answer of any unary call, so that Connect's generic code is compiled once.
type message struct{ proto.Message }

// Reset saves the codecs from clearing each field by reflection.
func (m *message) Reset() { proto.Reset(m.Message) }

// Message returns the message in a request or an answer that an interceptor has got.
func Message(in interface{ Any() any }) proto.Message {
	return in.Any().(proto.Message).ProtoReflect().Interface()
}

// receives returns the initializer that gives each received message the type that a descriptor describes.
func receives(d protoreflect.MessageDescriptor) func(connect.Spec, any) error {
	t, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	return func(_ connect.Spec, into any) error {
		if err != nil {
			return connect.NewError(connect.CodeInternal, fmt.Errorf("find the message %s: %w", d.FullName(), err))
		}
		if m, ok := into.(*message); ok {
			m.Message = t.New().Interface()
		}
		return nil
	}
}

// service is the name of a service in shoal.proto.
type service protoreflect.Name

// method returns the descriptor of a call, and the path of its URL.
func (s service) method(name protoreflect.Name) (protoreflect.MethodDescriptor, string) {
	m := s.descriptor().Methods().ByName(name)
	return m, s.path() + string(name)
}

func (s service) path() string { return "/" + string(s.descriptor().FullName()) + "/" }

func (s service) descriptor() protoreflect.ServiceDescriptor {
	return shoalv1.File_shoal_v1_shoal_proto.Services().ByName(protoreflect.Name(s))
}
