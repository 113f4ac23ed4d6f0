package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// EncryptWait is the usual limit for AwaitNetworkEncrypted and AwaitClusterEncrypted.
const EncryptWait = 2 * time.Minute

// ErrEncrypting is in the error of a wait that ended while the managers were still turning encryption on.
var ErrEncrypting = errors.New("the managers continue")

// EncryptNetwork begins to turn a network's encryption on, or cancels that. It returns the network's ID.
func (c *Client) EncryptNetwork(ctx context.Context, ref string, cancel bool) (string, error) {
	found, err := c.Control.ListNetworks(ctx, &shoalv1.ListNetworksRequest{Refs: []string{ref}})
	if err != nil {
		return "", err
	}
	if len(found.GetNetworks()) != 1 {
		return "", fmt.Errorf("no such network: %s", ref)
	}
	id := found.GetNetworks()[0].GetId()
	_, err = c.Control.EncryptNetwork(ctx, &shoalv1.EncryptNetworkRequest{Ref: id, Cancel: cancel})
	return id, err
}

// AwaitNetworkEncrypted waits until all nodes send a network's packets encrypted, and refuse others.
func (c *Client) AwaitNetworkEncrypted(ctx context.Context, id string, limit time.Duration) error {
	return awaitEncrypted(ctx, limit, func(ctx context.Context) (conversion, error) {
		resp, err := c.Control.ListNetworks(ctx, &shoalv1.ListNetworksRequest{Refs: []string{id}})
		if err != nil || len(resp.GetNetworks()) == 0 {
			return conversion{}, err
		}
		n := resp.GetNetworks()[0]
		return conversion{n.GetEncrypted(), n.GetEncrypting(), n.GetEncryptingWaits()}, nil
	})
}

// AwaitClusterEncrypted is AwaitNetworkEncrypted for all networks of the cluster.
func (c *Client) AwaitClusterEncrypted(ctx context.Context, limit time.Duration) error {
	return awaitEncrypted(ctx, limit, func(ctx context.Context) (conversion, error) {
		resp, err := c.Control.ShowCluster(ctx, &shoalv1.ShowClusterRequest{})
		if err != nil {
			return conversion{}, err
		}
		return conversion{resp.GetCluster().GetEncrypt(), resp.GetEncrypting(), resp.GetEncryptingWaits()}, nil
	})
}

// conversion is how far a network or the cluster is.
type conversion struct {
	encrypted bool
	step      string
	waits     []string
}

func awaitEncrypted(ctx context.Context, limit time.Duration, look func(context.Context) (conversion, error)) error {
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for why := "the managers don't answer"; ; {
		now, err := look(bounded)
		switch {
		case err != nil && bounded.Err() == nil && !IsRetryable(err):
			return err
		case err != nil:
		case now.step == "" && now.encrypted:
			return nil
		case now.step == "":
			return errors.New("encryption was cancelled by another command")
		case len(now.waits) > 0:
			why = strings.Join(now.waits[:min(len(now.waits), 3)], "; ")
		default:
			why = "the step " + now.step + " has just ended"
		}
		if !sleep.For(bounded, 100*time.Millisecond) {
			if ctx.Err() != nil {
				return fmt.Errorf("%w; %w", ctx.Err(), ErrEncrypting)
			}
			return fmt.Errorf("not encrypted after %s, and %w: %s", limit, ErrEncrypting, why)
		}
	}
}
