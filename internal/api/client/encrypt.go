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

// ErrEncrypting is in the error of a wait that ended while the managers were still turning encryption on or off.
var ErrEncrypting = errors.New("the managers continue")

// EncryptNetwork begins to turn a network's encryption on, or off with cancel. It returns the network's ID.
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
	return awaitConversion(ctx, limit, true, c.networkConversion(id))
}

// AwaitNetworkUnencrypted waits until all nodes have turned a network's encryption off.
func (c *Client) AwaitNetworkUnencrypted(ctx context.Context, id string, limit time.Duration) error {
	return awaitConversion(ctx, limit, false, c.networkConversion(id))
}

// AwaitClusterEncrypted is AwaitNetworkEncrypted for all networks of the cluster.
func (c *Client) AwaitClusterEncrypted(ctx context.Context, limit time.Duration) error {
	return awaitConversion(ctx, limit, true, c.clusterConversion)
}

// AwaitClusterUnencrypted is AwaitNetworkUnencrypted for all networks that don't ask for encryption by their option.
func (c *Client) AwaitClusterUnencrypted(ctx context.Context, limit time.Duration) error {
	return awaitConversion(ctx, limit, false, c.clusterConversion)
}

func (c *Client) networkConversion(id string) func(context.Context) (conversion, error) {
	return func(ctx context.Context) (conversion, error) {
		resp, err := c.Control.ListNetworks(ctx, &shoalv1.ListNetworksRequest{Refs: []string{id}})
		if err != nil || len(resp.GetNetworks()) == 0 {
			return conversion{}, err
		}
		n := resp.GetNetworks()[0]
		return conversion{n.GetEncrypted(), n.GetEncrypting(), n.GetDecrypting(), n.GetEncryptingWaits()}, nil
	}
}

func (c *Client) clusterConversion(ctx context.Context) (conversion, error) {
	resp, err := c.Control.ShowCluster(ctx, &shoalv1.ShowClusterRequest{})
	return conversion{resp.GetCluster().GetEncrypt(), resp.GetEncrypting(), resp.GetDecrypting(), resp.GetEncryptingWaits()}, err
}

// conversion is how far a network or the cluster is.
type conversion struct {
	encrypted bool
	on, off   string // the step of either direction
	waits     []string
}

// endsEncrypted reports whether the steps lead to encryption, or have led there.
func (c conversion) endsEncrypted() bool { return c.off == "" && (c.encrypted || c.on != "") }

// awaitConversion waits until the steps that turn encryption on or off have ended.
func awaitConversion(ctx context.Context, limit time.Duration, on bool, look func(context.Context) (conversion, error)) error {
	missing, undone := "not encrypted", "encryption was cancelled by another command"
	if !on {
		missing, undone = "encryption isn't off", "encryption was turned on again by another command"
	}
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for why := "the managers don't answer"; ; {
		now, err := look(bounded)
		switch {
		case err != nil && bounded.Err() == nil && !IsRetryable(err):
			return err
		case err != nil:
		case now.endsEncrypted() != on:
			return errors.New(undone)
		case now.on == "" && now.off == "":
			return nil
		case len(now.waits) > 0:
			why = strings.Join(now.waits[:min(len(now.waits), 3)], "; ")
		default:
			why = "the step " + now.on + now.off + " has just ended"
		}
		if !sleep.For(bounded, 100*time.Millisecond) {
			if ctx.Err() != nil {
				return fmt.Errorf("%w; %w", ctx.Err(), ErrEncrypting)
			}
			return fmt.Errorf("%s after %s, and %w: %s", missing, limit, ErrEncrypting, why)
		}
	}
}
