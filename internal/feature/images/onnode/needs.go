package onnode

import (
	"context"
	"errors"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// checkTime is how long a removal waits for the managers. It is longer than an election.
const checkTime = 5 * time.Second

// Needs has the services that can still need an image, by the image's digest or whole name. Each key that was asked for
// is in the map.
type Needs map[string][]*shoalv1.ImageNeed

// Needs asks the managers about some digests and whole names. Their answer is never kept for later, because a service
// can begin to need an image at any time.
func (k *Keeper) Needs(ctx context.Context, keys []string) (Needs, error) {
	needs := NoNeeds(keys)
	if k.cfg.Solo() {
		return needs, nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTime)
	defer cancel()
	req := &shoalv1.CheckImagesRequest{Node: k.cfg.Node, Keys: keys}
	answer, err := k.cfg.Managers.CheckImages(ctx, req)
	if err != nil {
		answer = k.cfg.CheckAlone(req)
		if answer == nil {
			k.cfg.Log.Debug("can't ask the managers which images services need", "error", err)
			return nil, errNoManager
		}
	}
	for _, n := range answer.GetNeeds() {
		needs[n.GetKey()] = append(needs[n.GetKey()], n)
	}
	return needs, nil
}

var errNoManager = errors.New("no manager responds, so it is unknown which images services still need: " +
	"try again later, or remove single images with 'shoal image rm --force ID'")

// NoNeeds returns the Needs of a node without services.
func NoNeeds(keys []string) Needs {
	needs := make(Needs, len(keys))
	for _, key := range keys {
		needs[key] = nil
	}
	return needs
}
