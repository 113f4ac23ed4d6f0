package api

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/spec"
)

// 'docker stack deploy' lists a stack's services, and then creates the missing ones over the same connection. It doesn't say
// whether its file still has the listed ones, so a new service may be one of them under another name.

type listedKey struct{}

// lastList has the IDs of services by their stacks.
type lastList = atomic.Pointer[map[string][]string]

// ConnContext is http.Server.ConnContext. It lets a connection remember the services that it has listed last.
func (*Server) ConnContext(ctx context.Context, _ net.Conn) context.Context {
	return context.WithValue(ctx, listedKey{}, new(lastList))
}

// noteListed remembers a list of services.
func noteListed(ctx context.Context, services []swarm.Service) {
	last, ok := ctx.Value(listedKey{}).(*lastList)
	if !ok {
		return
	}
	ids := map[string][]string{}
	for _, v := range services {
		if stack := spec.StackOf(v.Spec.Labels); stack != "" {
			ids[stack] = append(ids[stack], v.ID)
		}
	}
	last.Store(&ids)
}

// listed returns the IDs of a stack's services in the connection's last list.
func listed(ctx context.Context, stack string) []string {
	last, ok := ctx.Value(listedKey{}).(*lastList)
	if !ok || last.Load() == nil {
		return nil
	}
	return (*last.Load())[stack]
}
