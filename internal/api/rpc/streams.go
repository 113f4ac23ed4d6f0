package rpc

import (
	"net/http"

	"connectrpc.com/connect"
)

// These interfaces have the methods that Shoal uses of Connect's types with the same names. A package that can reach
// one of those types would compile all its methods.

// ServerStream sends a handler's answers. Send(nil) sends only the headers.
type ServerStream[A any] interface {
	Send(*A) error
}

// ClientStream has the requests for a handler.
type ClientStream[Q any] interface {
	Receive() bool
	Msg() *Q
	Err() error
}

// BidiStream has the requests for a handler, and sends its answers.
type BidiStream[Q, A any] interface {
	Receive() (*Q, error)
	Send(*A) error
}

// ServerStreamForClient has the answers for a client.
type ServerStreamForClient[A any] interface {
	Receive() bool
	Msg() *A
	Err() error
	Close() error
	ResponseHeader() http.Header
}

// ClientStreamForClient sends a client's requests, which get one answer.
type ClientStreamForClient[Q, A any] interface {
	Send(*Q) error
	CloseAndReceive() (*connect.Response[A], error)
}

// BidiStreamForClient sends a client's requests, and has their answers.
type BidiStreamForClient[Q, A any] interface {
	Send(*Q) error
	Receive() (*A, error)
	CloseRequest() error
	CloseResponse() error
}
