package agent

import (
	"context"
	"sync"

	usersnode "github.com/shoalnet/shoal/internal/feature/users/onnode"
	"github.com/shoalnet/shoal/internal/node/listen"
)

// DockerServers make servers of Docker's API. Callers need this name, because only the agent may import its parts.
type DockerServers = usersnode.Docker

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
