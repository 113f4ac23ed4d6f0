// Package client is a client for Shoal's API, through an agent's unix socket. It finds
// objects by name, waits until changes are in effect, and retries when the agent or the
// leader restarts.
package client

import (
	"connectrpc.com/connect"

	plain "github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/typed"
	"github.com/shoalnet/shoal/internal/peer"
)

// Client sends requests to a node's agent through its unix socket. The types of its three clients are
// shoalv1connect.ControlClient, NodeClient and LocalClient.
type Client struct {
	Socket  string
	Control typed.ControlClient
	Node    typed.NodeClient
	Local   typed.LocalClient
}

// New returns a client for the agent at a socket. It doesn't connect yet.
func New(socket string) *Client { return typed.Of[Client](plain.New(socket)) }

// Through returns a client that sends its requests through h. socket says in errors where the agent is.
func Through(socket string, h connect.HTTPClient) *Client {
	return typed.Of[Client](plain.Through(socket, h))
}

// plain returns the client that has the logic. It reads the fields each time, because a program may set them.
func (c *Client) plain() *plain.Client { return typed.Plain[plain.Client](c) }

// ForNode returns a request that the agent here passes on to a node, by its ID; "" is this node.
func ForNode[T any](msg *T, node string) *connect.Request[T] {
	req := connect.NewRequest(msg)
	if node != "" {
		req.Header().Set(peer.NodeHeader, node)
	}
	return req
}
