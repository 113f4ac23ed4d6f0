package agent

import (
	"context"
	"net/http"
	"sync"

	public "github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/typed"
	usersnode "github.com/shoalnet/shoal/internal/feature/users/onnode"
	"github.com/shoalnet/shoal/internal/node/listen"
)

// DockerServers make servers of Docker's API.
type DockerServers struct {
	// Full makes a server that asks the agent through c.
	Full func(c *public.Client) http.Handler
	// ReadOnly makes a server for service discovery, which calls refused with all other requests.
	ReadOnly func(c *public.Client, refused func(request string)) http.Handler
}

// plain returns the same servers for the internal client.
func (d DockerServers) plain() (out usersnode.Docker) {
	if d.Full != nil {
		out.Full = func(c *client.Client) http.Handler { return d.Full(typed.Of[public.Client](c)) }
	}
	if d.ReadOnly != nil {
		out.ReadOnly = func(c *client.Client, refused func(string)) http.Handler {
			return d.ReadOnly(typed.Of[public.Client](c), refused)
		}
	}
	return out
}

// serveDocker serves Docker's API until ctx ends, with its connections that were taken over.
func (a *Agent) serveDocker(ctx context.Context, wg *sync.WaitGroup) error {
	if a.cfg.DockerSocket == "" || a.cfg.Docker == nil {
		return nil
	}
	ln, err := listen.Unix("--docker-socket", a.cfg.DockerSocket)
	if err != nil {
		return err
	}
	if err := listen.GiveToGroup(a.cfg.DockerSocket, a.cfg.SocketGroup); err != nil {
		ln.Close()
		return err
	}
	listen.ServeDocker(ctx, wg, ln, a.cfg.Docker, a.log)
	return nil
}
