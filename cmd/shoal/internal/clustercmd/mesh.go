package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	// meshStall is how long the command waits for the next node to move.
	meshStall = time.Minute
	meshPoll  = 200 * time.Millisecond
)

var errMeshStays = errors.New("--mesh=false: the mesh can't be turned off, because nodes may have no other path to each other")

// enableMesh turns the mesh on, and waits until all nodes are in it.
func enableMesh(ctx context.Context, c *cli.Env) error {
	resp, err := c.Control().EnableMesh(ctx, &shoalv1.EnableMeshRequest{})
	if err != nil {
		return err
	}
	done := c.Progress("Moving the nodes into the mesh")
	defer done()
	outside := resp.GetOutside()
	for moved := time.Now(); len(outside) > 0; {
		if time.Since(moved) > meshStall || !sleep.For(ctx, meshPoll) {
			return cli.PendingError{Err: notInMesh(outside)}
		}
		// The managers move, too, so a call may find no leader.
		if resp, err := c.Control().EnableMesh(ctx, &shoalv1.EnableMeshRequest{Look: true}); err == nil {
			if len(resp.GetOutside()) < len(outside) {
				moved = time.Now()
			}
			outside = resp.GetOutside()
		}
	}
	return nil
}

func notInMesh(outside []*shoalv1.EnableMeshResponse_Outside) error {
	lines := []error{fmt.Errorf("nodes that aren't in the mesh yet: %d; they move as soon as they can", len(outside))}
	for _, o := range outside {
		if o.GetWhy() != "" && len(lines) <= 5 {
			lines = append(lines, errors.New(o.GetNode()+": "+o.GetWhy()))
		}
	}
	return errors.Join(lines...)
}
