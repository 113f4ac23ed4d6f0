package attached

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	// adoptWithin is for how long after its join a node may bring containers. Later, only managers create them.
	adoptWithin = time.Minute
	maxAdopted  = 1000 // containers, and networks
)

// Adopt takes over the containers and bridge networks that a node had before it joined. It takes all or none.
func (s *Containers) Adopt(ctx context.Context, r *shoalv1.AdoptRequest) (*shoalv1.AdoptResponse, error) {
	if max(len(r.Tasks), len(r.Networks)) > maxAdopted {
		return nil, leader.Invalid(fmt.Errorf("a node can bring %d containers and as many networks: remove some", maxAdopted))
	}
	var draft state.Draft
	err := s.h.Answer(func(st *state.State) (err error) {
		n, _ := st.NodeByID(r.Node)
		if time.Since(time.UnixMilli(n.Created)) > adoptWithin ||
			slices.ContainsFunc(st.TasksOfNode(r.Node), func(t spec.Task) bool { return t.Service == "" }) {
			return fmt.Errorf("%w: a node can bring containers only when it joins", state.ErrInvalid)
		}
		draft, err = st.Draft()
		return err
	})
	if err != nil {
		return nil, err
	}
	st, err := draft.State()
	if err != nil {
		return nil, leader.Error(err)
	}
	commands, err := adoption(st, r)
	if err != nil {
		return nil, leader.AsError(err)
	}
	resp := &shoalv1.AdoptResponse{}
	for _, c := range commands { // after a failure the node leaves again, which removes them
		res, err := s.h.Propose(ctx, c)
		if err != nil {
			return nil, err
		}
		if res.Task != nil {
			resp.Tasks = append(resp.Tasks, api.Task(*res.Task))
		}
	}
	return resp, nil
}

// adoption returns the commands of a request, which it has tried on a copy of the state.
func adoption(st *state.State, r *shoalv1.AdoptRequest) (commands []state.Command, _ error) {
	try := func(c state.Command) error {
		err := st.Try(c.Stamped(st.Level())).Err
		if err == nil {
			commands = append(commands, c)
		}
		return err
	}
	// What a worker brings is like what it creates: its names count only on the worker.
	o := ownerOf(st, r.Node)
	byWorker := o.worker
	own := map[string]bool{} // the networks by ID, and whether each has kept its subnets
	for _, wire := range r.Networks {
		n, err := api.ToNetwork(wire)
		if err != nil {
			return nil, leader.Invalid(err)
		}
		n.Node, n.VNI, n.Version = r.Node, 0, 0
		if n.OnLAN() || n.ConfigOnly() {
			// Only admins decide who is on a LAN.
			return nil, leader.Invalid(fmt.Errorf("network %s is for the LAN, and can't come along: remove it with its containers, "+
				"and create it again in the cluster", n.Name))
		}
		if err := o.mayCreate(n.Labels); err != nil {
			return nil, refusedFor("network "+n.Name, err)
		}
		n.Driver, n.ByWorker = spec.DriverBridge, byWorker
		c := &state.CreateNetwork{Network: n, Engine: r.Node}
		fits := !byWorker || o.hasRoomFor(c.Network) == nil
		own[n.ID] = fits && try(state.Command{CreateNetwork: c}) == nil
		if own[n.ID] {
			continue
		}
		for _, p := range n.Subnets {
			c.IPv6 = c.IPv6 || p.Addr().Is6()
		}
		c.Network.Subnets, c.Network.Gateways, c.Network.IPRanges, c.Network.Reserved = nil, nil, nil, nil
		if err := o.hasRoomFor(c.Network); err != nil && byWorker {
			return nil, err
		}
		if err := try(state.Command{CreateNetwork: c}); err != nil {
			return nil, err
		}
	}
	for _, wire := range r.Tasks {
		c, err := adopted(wire, r.Node, own)
		if err != nil {
			return nil, leader.Invalid(fmt.Errorf("container %s: %w", wire.GetName(), err))
		}
		if other := c.Spec.NetworkOf; other != "" && !slices.ContainsFunc(r.Tasks, func(t *shoalv1.Task) bool { return t.Id == other }) {
			return nil, leader.Invalid(fmt.Errorf("container %s: the container whose network it shares is gone", c.Name))
		}
		for _, ns := range c.Spec.SharedNamespaces() {
			if !slices.ContainsFunc(r.Tasks, func(t *shoalv1.Task) bool { return t.Id == *ns.Of }) {
				return nil, leader.Invalid(fmt.Errorf("container %s: the container of its --%s is gone: remove %[1]s", c.Name, ns.Kind))
			}
		}
		c.ByWorker = byWorker
		if err := o.admit(c); err != nil {
			return nil, refusedFor("container "+c.Name, err)
		}
		if err := try(state.Command{CreateTask: c}); err != nil {
			return nil, err
		}
	}
	if n := len(r.Tasks); n > 0 && byWorker {
		return commands, o.hasRoom(r.Tasks[n-1].GetId(), proto.Size(r.Tasks[n-1]))
	}
	return commands, nil
}

// refusedFor returns a refusal that names its object.
func refusedFor(object string, err error) error {
	if refusal, ok := errors.AsType[*connect.Error](err); ok {
		return connect.NewError(refusal.Code(), fmt.Errorf("%s: %s", object, refusal.Message()))
	}
	return fmt.Errorf("%s: %w", object, err)
}

// adopted returns the command for a container.
func adopted(wire *shoalv1.Task, node string, own map[string]bool) (*state.CreateTask, error) {
	t, err := api.ToTask(wire)
	if err != nil {
		return nil, err
	}
	if !isContainer(t.Spec) || len(t.Spec.Secrets)+len(t.Spec.Configs) > 0 {
		return nil, errors.New("only containers without secrets and configs can be taken over")
	}
	t.Spec.Pull = spec.PullNever // the node has its image
	c := &state.CreateTask{
		ID: t.ID, Name: t.Name, Node: node, Spec: t.Spec, Ports: t.Ports, Created: t.Created, Docker: t.Docker,
		Later: t.Status.State.Ended(), Adopted: &state.Adopted{Run: t.Run, Status: t.Status},
	}
	for _, a := range t.Attachments {
		kept, isOwn := own[a.Network]
		to := spec.NetworkAttachment{Network: a.Network, Aliases: a.Aliases, Iface: a.Iface, MAC: a.MAC}
		switch {
		case a.Leaving != 0 || t.Spec.NetworkOf != "":
			continue
		case a.Fixed && !kept:
			return nil, fmt.Errorf("the cluster has another use for the subnet of its fixed address %s: remove the container", a.Addrs)
		case kept && (a.Fixed || !c.Later):
			to.Addrs = a.Addrs
			if !a.Fixed {
				c.Adopted.Loose = append(c.Adopted.Loose, a.Network)
			}
		case !isOwn && a.Network != spec.HostNetwork && a.Network != spec.NoneNetwork:
			to.Network, to.Aliases = spec.DefaultNetwork, nil
		}
		c.Networks = append(c.Networks, to)
	}
	return c, nil
}
