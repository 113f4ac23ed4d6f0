package agent

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

var errLate = errors.New("a late answer")

// lateStore takes a while to say that it runs no containers.
type lateStore struct{ store }

type store = runtime.Images

func (lateStore) Health(ctx context.Context) (string, error) {
	sleep.For(ctx, 200*time.Millisecond)
	return "", errLate
}

// TestNewNodeIsKnown: the command after init or join can place a task by what the node has.
func TestNewNodeIsKnown(t *testing.T) {
	a, b := newAgent(t, "n1"), newAgent(t, "n2")
	a.cfg.Images, b.cfg.Images = lateStore{}, lateStore{}
	known := func(name string) {
		t.Helper()
		resp, err := a.ctl.ListNodes(t.Context(), &shoalv1.ListNodesRequest{})
		if err != nil {
			t.Fatal(err)
		}
		nodes := resp.GetNodes()
		if n := nodes[len(nodes)-1]; n.GetName() != name || n.GetContainersWhy() != errLate.Error() || n.GetNanoCpus() == 0 || !n.GetEncrypts() && n.GetEncryptsWhy() == "" {
			t.Errorf("the managers don't know what %s can run: %v", name, n)
		}
	}
	a.start()
	b.start()
	if err := a.init(); err != nil {
		t.Fatal(err)
	}
	known("n1")
	token, err := a.ctl.ShowToken(t.Context(), &shoalv1.ShowTokenRequest{Role: spec.RoleWorker})
	if err != nil {
		t.Fatal(err)
	}
	join := &shoalv1.JoinRequest{Remote: fmt.Sprint("127.0.0.1:", a.cfg.ControlPort), Token: token.GetToken()}
	if _, err := b.local.Join(t.Context(), join); err != nil {
		t.Fatal(err)
	}
	known("n2")
}
