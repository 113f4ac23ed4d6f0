package client

import (
	"context"
	"fmt"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// autolockWait is how long the managers may take to follow a change of autolock.
const autolockWait = 2 * time.Minute

// AwaitAutolock waits until the managers that are up have followed a change of autolock. It returns the names of those
// that are down, which follow when they return.
func (c *Client) AwaitAutolock(ctx context.Context) (down []string, _ error) {
	bounded, cancel := context.WithTimeout(ctx, autolockWait)
	defer cancel()
	for late := []string{"the leader"}; ; {
		resp, err := c.Control.ShowCluster(bounded, &shoalv1.ShowClusterRequest{})
		if err == nil {
			if late = resp.UnlikeAutolock; len(late) == 0 {
				return resp.ManagersDown, nil
			}
		}
		if !sleep.For(bounded, 100*time.Millisecond) {
			return nil, fmt.Errorf("autolock is changed, but %s did not follow yet: run 'shoal doctor' there; a locked manager "+
				"first needs 'shoal unlock' with the last key", strings.Join(late, ", "))
		}
	}
}
