// Package imagecheck finds what can go wrong with the images of services, in the words that commands, Docker's API and
// doctor share.
package imagecheck

import (
	"context"
	"fmt"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// Warning is a fault, and what to do about it.
type Warning struct{ Message, Hint string }

func (w Warning) String() string { return w.Message + ": " + w.Hint }

var purposes = map[string]string{
	spec.ImageCanary: " (its canary)", spec.ImagePrevious: " (for a rollback)", spec.ImageOfTask: " (an older replica)",
}

// Users names the services that need an image, like "service web (for a rollback)".
func Users(needs []*shoalv1.ImageNeed) string {
	var names []string
	for _, n := range needs {
		if name := n.GetService() + purposes[n.GetUse()]; !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if len(names) == 1 {
		return "service " + names[0]
	}
	return "services " + spec.Few(names)
}

// Needs returns the images that services can still need. It returns none if the leader doesn't list them.
func Needs(ctx context.Context, leader rpc.ControlClient) []*shoalv1.ImageNeed {
	resp, err := leader.ListImageNeeds(ctx, &shoalv1.ListImageNeedsRequest{})
	if err != nil {
		return nil
	}
	return resp.GetNeeds()
}

// Stranded returns a warning for each needed image that came from no registry, and that only drained, down or removed
// nodes have. If node is an ID, it returns only the warnings about that node's images.
func Stranded(needs []*shoalv1.ImageNeed, nodes []*shoalv1.NodeInfo, node string) (out []Warning) {
	leaving := map[string]*shoalv1.NodeInfo{}
	for _, n := range nodes {
		if n.GetStatus() == spec.NodeDown || n.GetAvailability() == spec.AvailabilityDrain && !keepsImages(n, node) {
			leaving[n.GetId()] = n
		}
	}
	for _, same := range byImage(needs) {
		need := same[0]
		stays := slices.ContainsFunc(need.GetNodes(), func(id string) bool { return leaving[id] == nil })
		if stays || need.GetPulled() || node != "" && !slices.Contains(need.GetNodes(), node) {
			continue
		}
		var where []string
		hint := loadAgain
		for _, id := range need.GetNodes() {
			n, why := leaving[id], "down"
			if n.GetStatus() != spec.NodeDown {
				why, hint = "drained", copyHint(need, n.GetName())
			}
			where = append(where, fmt.Sprintf("%s (%s)", n.GetName(), why))
		}
		if len(where) > 0 {
			out = append(out, Warning{fmt.Sprintf("%s is only on %s", subject(same), spec.Few(where)), hint})
		} else if need.GetLeft() {
			out = append(out, Warning{subject(same) + " was only on a node that is no longer in the cluster", hint})
		}
	}
	return out
}

// keepsImages reports whether a drain is no sign that a node is about to leave: managers are often drained for good.
func keepsImages(n *shoalv1.NodeInfo, asked string) bool {
	return n.GetRole() == spec.RoleManager && n.GetId() != asked
}

// Lost returns a warning for each needed image that came from no registry, and that left the cluster with a node.
func Lost(needs []*shoalv1.ImageNeed, node *shoalv1.NodeInfo) (out []Warning) {
	for _, same := range byImage(needs) {
		if need := same[0]; !need.GetPulled() && slices.Equal(need.GetNodes(), []string{node.GetId()}) {
			out = append(out, Warning{fmt.Sprintf("%s was only on %s", subject(same), node.GetName()), loadAgain})
		}
	}
	return out
}

const loadAgain = "load it again with 'shoal image load --all-nodes'"

func copyHint(need *shoalv1.ImageNeed, from string) string {
	return "copy it to a node that stays: " + advice.CopyImage.For(from, need.GetImage())
}

func subject(same []*shoalv1.ImageNeed) string {
	return fmt.Sprintf("image %s of %s came from no registry, and", same[0].GetImage(), Users(same))
}

// byImage groups needs by their image, in the order of their first ones.
func byImage(needs []*shoalv1.ImageNeed) (groups [][]*shoalv1.ImageNeed) {
	at := map[string]int{}
	for _, n := range needs {
		i, ok := at[n.GetKey()]
		if !ok {
			i, at[n.GetKey()], groups = len(groups), len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], n)
	}
	return groups
}

// StandIn returns the warning that a tag got the digest of the cluster's copy, because its registry gave none or an
// older one. It returns "" if the registry's answer was used, or if the image is in no registry.
func StandIn(found *shoalv1.ImageResolveResponse) string {
	switch tag, _, _ := strings.Cut(found.GetRef(), "@"); {
	case found.GetOverrules():
		return "image " + tag + " was loaded, and its registry has another one that isn't known to be newer: using the loaded " +
			"one; for the registry's, run 'shoal image pull' with that name first"
	case found.GetRegistryError() == "":
		return ""
	case found.GetLoaded():
		return found.GetRegistryError() + ": using the image that was loaded under this name"
	}
	return found.GetRegistryError() + ": using the image that was pulled under this name before, which may be out of date"
}
