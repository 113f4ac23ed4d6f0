// Package access says who makes a call, which role each call needs, and which fields each role may see and set.
// The leader applies it: see internal/feature/users/onleader/rights.
package access

import (
	"context"
	"encoding/base64"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// Header names the actor of a call. Only root on a node, and managers, can set it.
const Header = "Shoal-Actor"

// Headers by which a context follows its cluster. An agent sets the last two if a request has the first.
const (
	WantManagersHeader = "Shoal-Want-Managers"
	ManagersHeader     = "Shoal-Managers" // ADDRESS:PORT, separated by commas
	RootsHeader        = "Shoal-Roots"    // digests, the same
)

// Ways by which actors come.
const (
	ViaContext = "context"
	ViaSocket  = "socket"
	ViaDocker  = "docker"
	ViaPage    = "page"
	ViaNode    = "node"
)

// Actor is who makes a call: see shoalv1.Actor.
type Actor struct{ User, Key, Name, Source, Via string }

// Wire returns the actor as a message.
func (a Actor) Wire() *shoalv1.Actor {
	return &shoalv1.Actor{User: a.User, Key: a.Key, Name: a.Name, Source: a.Source, Via: a.Via}
}

// ToActor is the inverse of Wire.
func ToActor(a *shoalv1.Actor) Actor {
	return Actor{User: a.GetUser(), Key: a.GetKey(), Name: a.GetName(), Source: a.GetSource(), Via: a.GetVia()}
}

// unreadable is the ID of no user. An actor that can't be read gets it, and so no rights.
const unreadable = "?"

// Set makes a the actor of a request.
func (a Actor) Set(h http.Header) {
	b, err := proto.Marshal(a.Wire())
	if err != nil {
		h.Set(Header, unreadable)
		return
	}
	h.Set(Header, base64.RawURLEncoding.EncodeToString(b))
}

// Of returns the actor of a request. It is zero if there is none.
func Of(h http.Header) Actor {
	var a shoalv1.Actor
	b, err := base64.RawURLEncoding.DecodeString(h.Get(Header))
	if err != nil || proto.Unmarshal(b, &a) != nil {
		return Actor{User: unreadable}
	}
	return ToActor(&a)
}

type nameKey struct{}

// Attribute returns a context whose calls the audit log attributes to a. That limits no rights: see As.
func Attribute(ctx context.Context, a Actor) context.Context {
	return context.WithValue(ctx, nameKey{}, a)
}

// Attributed returns what Attribute was given, or the zero Actor.
func Attributed(ctx context.Context) Actor {
	a, _ := ctx.Value(nameKey{}).(Actor)
	return a
}

// As returns a client that makes all calls as an actor. With the zero Actor, it uses that of each call's context.
func As(c connect.HTTPClient, a Actor) connect.HTTPClient { return acting{c, a} }

type acting struct {
	next  connect.HTTPClient
	actor Actor
}

// Do implements connect.HTTPClient.
func (c acting) Do(r *http.Request) (*http.Response, error) {
	a := c.actor
	if a == (Actor{}) {
		a = Attributed(r.Context())
	}
	if a != (Actor{}) {
		a.Set(r.Header)
	}
	return c.next.Do(r)
}
