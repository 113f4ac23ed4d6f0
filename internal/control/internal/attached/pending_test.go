package attached

import (
	"context"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// slowStore commits a command after a second, also if its caller has gone.
type slowStore struct{ *store }

func (s slowStore) Propose(ctx context.Context, c state.Command) (state.Result, error) {
	done := make(chan state.Result, 1)
	time.AfterFunc(time.Second, func() {
		r, _ := s.store.Propose(ctx, c)
		done <- r
	})
	select {
	case r := <-done:
		return r, r.Err
	case <-ctx.Done():
		return state.Result{}, ctx.Err()
	}
}

func TestAKilledPluginsContainerIsListed(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.h.Store = slowStore{c.store}
		ctx, kill := context.WithCancel(c.t.Context())
		create := &shoalv1.CreateTaskRequest{Id: spec.NewID(), Node: worker, Name: "c", Spec: &shoalv1.TaskSpec{Owner: cni("c")},
			Networks: []*shoalv1.NetworkAttachment{{Network: "app"}}}
		go func() {
			_, _ = c.ChangeAttached(ctx, &shoalv1.ChangeAttachedRequest{Node: worker, Change: &shoalv1.ChangeAttachedRequest_Create{Create: create}})
		}()
		time.Sleep(time.Millisecond)
		kill()
		time.Sleep(time.Millisecond)
		resp, err := c.ListAttached(c.t.Context(), &shoalv1.ListAttachedRequest{Node: worker, Owner: cni("c")})
		if err != nil || len(resp.GetTasks()) != 1 {
			c.t.Errorf("got %v and %v, want the container", resp.GetTasks(), err)
		}
	})
}
