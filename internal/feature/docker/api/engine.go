package api

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/swarm"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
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

// assigned reports whether the node has heard from its managers.
func (e engine) assigned() bool { return e.info.GetClusterLevel() > 0 }

// engine returns this node once it can create containers and networks. A node in no cluster gets ready for that.
func (s *Server) engine(ctx context.Context) (engine, error) {
	for end := time.Now().Add(showTime); ; {
		m, err := s.info(ctx)
		e, late := s.engineOf(m), time.Now().After(end)
		switch state := localState(m); {
		case err != nil:
			return e, err
		case controls(m) && (e.assigned() || late), state == swarm.LocalNodeStateActive && e.assigned():
			return e, nil
		case state == swarm.LocalNodeStateInactive && !m.GetSolo():
			s.alone.Lock()
			_, err = s.c.Local.Init(ctx, &shoalv1.InitRequest{Solo: true})
			s.alone.Unlock()
		case state == swarm.LocalNodeStateActive && late:
			err = status(http.StatusServiceUnavailable, "This worker hasn't heard from its managers yet: see 'shoal doctor'.")
		case state == swarm.LocalNodeStateLocked || late:
			err = s.needManager(ctx)
		}
		if err != nil || !sleep.For(ctx, firstLook) {
			return e, cmp.Or(err, ctx.Err())
		}
	}
}
