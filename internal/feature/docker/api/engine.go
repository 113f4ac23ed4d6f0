package api

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/swarm"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/worker"
)

// engine is this node as the owner of containers and bridge networks. On a worker, its client reaches only these.
type engine struct {
	*client.Client
	info     *shoalv1.InfoResponse
	readOnly bool // see NewReadOnly
}

func (s *Server) engineOf(m *shoalv1.InfoResponse) engine {
	if controls(m) {
		return engine{s.c, m, s.readOnly}
	}
	return engine{worker.Client(s.c, m.GetNode().GetId()), m, s.readOnly}
}

func (e engine) id() string { return e.info.GetNode().GetId() }

// ownsNames reports whether the managers let names belong to nodes, and workers create containers.
func (e engine) ownsNames() bool { return e.info.GetClusterLevel() >= levels.Engines }

// engine returns this node once it can create containers and networks. A node in no cluster gets ready for that.
func (s *Server) engine(ctx context.Context) (engine, error) {
	for end := time.Now().Add(showTime); ; {
		m, err := s.info(ctx)
		e, assigned := s.engineOf(m), m.GetClusterLevel() > 0 || time.Now().After(end)
		switch state := localState(m); {
		case err != nil:
			return e, err
		case assigned && (controls(m) || state == swarm.LocalNodeStateActive && e.ownsNames()):
			return e, nil
		case state == swarm.LocalNodeStateInactive && !m.GetSolo():
			s.alone.Lock()
			_, err = s.c.Local.Init(ctx, &shoalv1.InitRequest{Solo: true})
			s.alone.Unlock()
		case assigned && state == swarm.LocalNodeStateActive:
			err = status(http.StatusServiceUnavailable, "This node is not a swarm manager. A worker creates and changes containers "+
				"once all managers have feature level %d: upgrade Shoal there, or use %s on a manager.",
				levels.Engines, advice.RunOnNode.For(m.GetNode().GetName()))
		case state == swarm.LocalNodeStateLocked || time.Now().After(end):
			err = s.needManager(ctx)
		}
		if err != nil || !sleep.For(ctx, firstLook) {
			return e, cmp.Or(err, ctx.Err())
		}
	}
}
