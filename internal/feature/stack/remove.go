package stack

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// ErrNothing is that a stack has no service, network, secret or config.
var ErrNothing = errors.New("nothing found in stack")

// Delete removes all that belongs to a stack. With wait it returns when the stack's tasks have
// ended, which takes as long as their grace periods allow. Without, a stack of the same name
// can be deployed at once all the same: the managers wait for what is ending. say is told of
// each object.
func Delete(ctx context.Context, c *client.Client, stack string, wait bool, say func(string)) error {
	now, err := look(ctx, c, "")
	if err != nil {
		return err
	}
	of := func(labels map[string]string) bool { return labels[LabelStack] == stack }
	var errs []error
	found := false
	remove := func(kind, name string, call func() error) bool {
		found = true
		say("Removing " + kind + " " + name)
		if err := call(); err != nil && connect.CodeOf(err) != connect.CodeNotFound {
			errs = append(errs, during(Change{Action: Remove, Kind: kind, Name: name}, err))
			return false
		}
		return true
	}
	gone := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(now.services)) {
		if s := now.services[name]; of(s.GetSpec().GetLabels()) {
			if remove("service", name, func() error { return c.RemoveService(ctx, s.Id) }) {
				gone[s.Id] = true
			}
		}
	}
	if len(errs) == 0 {
		forgetDeploy(ctx, c, stack)
	}
	for _, kind := range []spec.BlobKind{spec.KindSecret, spec.KindConfig} {
		all := now.blobs(kind)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if b := all[name]; of(b.Labels) {
				remove(string(kind), name, func() error {
					_, err := c.Control.RemoveBlob(ctx, &shoalv1.RemoveBlobRequest{Kind: string(kind), Ref: b.Id})
					return err
				})
			}
		}
	}
	if wait {
		errs = append(errs, ended(ctx, c, gone))
	}
	for _, name := range slices.Sorted(maps.Keys(now.networks)) {
		if n := now.networks[name]; of(n.Labels) {
			remove("network", name, func() error {
				_, err := c.Control.RemoveNetwork(ctx, &shoalv1.RemoveNetworkRequest{Ref: n.Id})
				return err
			})
		}
	}
	if !found {
		return fmt.Errorf("%w: %s", ErrNothing, stack)
	}
	return partial(joined(errs...), len(gone))
}

// endPatience is how long after its grace period a task may still be ending.
const endPatience = 2 * time.Minute

// ended waits for the end of the tasks of services. Tasks on nodes that are down count as ended.
func ended(ctx context.Context, c *client.Client, services map[string]bool) error {
	if len(services) == 0 {
		return nil
	}
	return awaitEnd(ctx, c, func(t *shoalv1.Task) bool { return services[t.GetService()] })
}

// awaitEnd waits for the end of the tasks that a function chooses.
func awaitEnd(ctx context.Context, c *client.Client, chosen func(*shoalv1.Task) bool) error {
	for began := time.Now(); ; {
		tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{})
		if err != nil && (!client.IsRetryable(err) || time.Since(began) > endPatience) {
			return err
		}
		tasks = slices.DeleteFunc(tasks, func(t *shoalv1.Task) bool { return !chosen(t) || client.Ended(t) })
		if err == nil && len(tasks) == 0 {
			return nil
		}
		for _, t := range tasks {
			if time.Since(began) > endPatience+time.Duration(t.GetSpec().GetStopGraceMs())*time.Millisecond {
				return fmt.Errorf("task %s has not ended after its grace period: check its node with 'shoal doctor'", t.Name)
			}
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// DeleteWithVolumes is [Delete] that waits, and then removes the volumes that the stack's services have created. It also does
// that for a stack that was removed before. External volumes stay.
func DeleteWithVolumes(ctx context.Context, c *client.Client, stack string, say func(string)) error {
	volumes, err := volumesOfStack(ctx, c, stack)
	if err != nil {
		return err
	}
	err = Delete(ctx, c, stack, true, say)
	if err != nil && (!errors.Is(err, ErrNothing) || len(volumes) == 0) {
		return err
	}
	var errs []error
	for _, v := range volumes {
		say("Removing volume " + v.name + " on " + v.node.GetName())
		_, err := c.Node.VolumeRemove(rpc.OnNode(ctx, v.node.GetId()), &shoalv1.VolumeRemoveRequest{Name: v.name})
		if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
			errs = append(errs, during(Change{Action: Remove, Kind: "volume", Name: v.name + " on " + v.node.GetName()}, err))
		}
	}
	return partial(joined(errs...), 1)
}

type volumeOnNode struct {
	name string
	node *shoalv1.NodeInfo
}

// volumesOfStack returns the volumes that have the stack's label, and those without names that its replicas have. It fails
// if a node that is known to have one doesn't answer.
func volumesOfStack(ctx context.Context, c *client.Client, stack string) (out []volumeOnNode, _ error) {
	known, err := c.Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true})
	if err != nil {
		return nil, err
	}
	nodes, _, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	now, err := look(ctx, c, "")
	if err != nil {
		return nil, err
	}
	foreign := func(service string) bool { return now.services[service].GetSpec().GetLabels()[LabelStack] != stack }
	used := map[string]bool{} // by this stack alone
	for _, v := range known.GetCopies() {
		if len(v.GetWriters()) > 0 && !slices.ContainsFunc(v.GetWriters(), foreign) {
			used[v.GetName()] = true
		}
	}
	for _, n := range nodes {
		if !slices.ContainsFunc(known.GetCopies(), func(v *shoalv1.VolumeCopy) bool { return v.GetNode() == n.GetId() }) && n.GetStatus() != spec.NodeReady {
			continue
		}
		resp, err := c.Node.VolumeList(rpc.OnNode(ctx, n.GetId()), &shoalv1.VolumeListRequest{})
		own := func(v *shoalv1.VolumeCopy) bool {
			return v.GetNode() == n.GetId() && strings.HasPrefix(v.GetName(), stack+"_")
		}
		if err != nil && slices.ContainsFunc(known.GetCopies(), own) {
			return nil, fmt.Errorf("nothing was removed, because %s has a volume of stack %s and doesn't answer: %s", n.GetName(), stack, client.Message(err))
		}
		for _, v := range resp.GetVolumes() {
			if v.GetLabels()[LabelStack] == stack || v.GetAnonymous() && used[v.GetName()] {
				out = append(out, volumeOnNode{v.GetName(), n})
			}
		}
	}
	return out, nil
}
