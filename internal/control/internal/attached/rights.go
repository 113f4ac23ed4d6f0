package attached

import (
	"fmt"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// This file has what a worker's container may have of the cluster (docs/reference/trust.md). Each way to such a container
// asks here: creating, starting, connecting and renaming one, attaching another program's, and bringing one at a join.

// admit checks a whole container. It puts the IDs of networks in the place of their names.
func (o owner) admit(c *state.CreateTask) (err error) {
	if err := o.mayHold(c.Spec); err != nil {
		return err
	}
	t := spec.Task{Name: c.Name, Spec: c.Spec, ByWorker: c.ByWorker}
	for i, a := range c.Networks {
		c.Networks[i].Network, err = o.mayJoin(t, a.Network, a.Aliases)
		if err != nil {
			return err
		}
	}
	return nil
}

// mayStart is admit for a task that exists. A service may have taken one of its names since, which DNS gives to the service.
func (o owner) mayStart(t spec.Task) error {
	if !o.worker || t.Live() {
		return nil
	}
	if err := o.mayHold(t.Spec); err != nil {
		return err
	}
	for _, a := range t.Attachments {
		n, err := o.st.Network(a.Network)
		if err != nil || a.Leaving != 0 {
			continue // the start names a network that was removed
		}
		if err := o.mayUse(n, t.Spec); err != nil {
			return err
		}
		for _, name := range append([]string{t.Name}, a.Aliases...) {
			if err := o.mayLookOutside(name); err != nil && othersResolve(t, n) {
				return denied("%w", err)
			}
		}
	}
	return nil
}

// mayHold refuses the settings that give a container something of the cluster.
func (o owner) mayHold(t spec.TaskSpec) error {
	switch {
	case !o.worker:
	case len(t.Secrets)+len(t.Configs) > 0:
		return denied("a worker can't give a container secrets or configs: %s", o.onManager())
	case t.API != "":
		return denied("the label %s shows the whole cluster, so a worker can't give it to a container: %s", spec.LabelAPI, o.onManager())
	}
	return nil
}

// mayUse refuses a network on which only managers put containers.
func (o owner) mayUse(n spec.Network, t spec.TaskSpec) error {
	// Until the level rises, the networks of attached containers can't be made attachable.
	pending := t.Owner.Foreign() && o.st.Level() < levels.V1_2 && !n.Unattachable
	switch {
	case !o.worker:
	case n.OnLAN() || n.ConfigOnly():
		return denied("network %s is for the LAN, where only managers put containers: %s", n.Name, o.onManager())
	case n.Driver == spec.DriverOverlay && !n.Attachable() && !pending:
		return denied("network %s not manually attachable: run the container on a manager, or open the network to workers with "+
			"%s or, in its stack file, with 'attachable: true'", n.Name, advice.OpenNetwork.For(n.Name))
	}
	return nil
}

// mayCreate refuses a bridge that a stack would take for its own.
func (o owner) mayCreate(labels map[string]string) error {
	if o.worker && spec.StackOf(labels) != "" {
		return denied("a worker can't give a network to a stack: omit the labels %s and %s", spec.LabelStack, spec.LabelOwner)
	}
	return nil
}

// mayJoin returns the ID of a network, if a container of Docker's socket may be on it with some aliases.
func (o owner) mayJoin(t spec.Task, ref string, aliases []string) (string, error) {
	n, err := o.network(ref)
	if err == nil {
		err = o.mayHaveNames(t, n, append([]string{t.Name}, aliases...))
	}
	return n.ID, err
}

// mayHaveNames is mayHaveName for the name and the aliases of a container of Docker's socket.
func (o owner) mayHaveNames(t spec.Task, n spec.Network, names []string) error {
	if len(names) > maxAliases+1 {
		return leader.Invalid(fmt.Errorf("%d aliases on one network: use %d at most", len(names)-1, maxAliases))
	}
	if !othersResolve(t, n) {
		return nil
	}
	for _, name := range names {
		if _, err := o.mayHaveName(t.Spec, n.ID, name); err != nil {
			return denied("%w", err)
		}
	}
	return nil
}

// othersResolve reports whether other nodes answer a container's names on a network.
func othersResolve(t spec.Task, n spec.Network) bool {
	local := n.Node != "" || t.ByWorker && n.Name == spec.DefaultNetwork
	return n.Wired() && !local
}

// mayHaveName refuses a name with which a container would get the clients of services, of Shoal's own tasks, or of hosts
// outside. served is set if the name is that of a service which selects the container.
func (o owner) mayHaveName(t spec.TaskSpec, network, name string) (served bool, err error) {
	if served, err = o.st.CheckAttachedName(o.node, network, name, t); err != nil {
		return served, err
	}
	return false, o.mayLookOutside(name)
}

// mayLookOutside refuses a name that could be that of a host outside of the cluster.
func (o owner) mayLookOutside(name string) error {
	if !o.worker || !strings.Contains(name, ".") {
		return nil
	}
	return state.Taken("name %s could hide a host outside of the cluster, so only managers can give it to a container: use a "+
		"name without dots", name)
}
