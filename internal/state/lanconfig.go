package state

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// In a swarm each node has its own config-only network of a name. Here they are one object, with a config for each node.
// A network that is made from it takes each node's parent, and the ranges of all nodes as one pool.

// Limits of config-only networks, which workers can create.
const (
	maxConfigs     = 64 // of a node
	maxConfigItems = 64 // ranges, and reserved addresses
)

// configs has the commands of config-only networks.
type configs struct{ lans }

func (l lans) configs() configs { return configs{l} }

// add stores a node's config, and passes it on to the networks that are made from it.
func (cs configs) add(n spec.Network) Result {
	fail := func(kind, err error) Result { return Result{Err: failf(kind, "network %s: %w", n.Name, err)} }
	on, err := cs.env.node(n.Node)
	if err != nil {
		return fail(ErrInvalid, fmt.Errorf("a config-only network is for one node: %w", err))
	}
	c, err := checkedConfig(n.Configs[n.Node])
	if err != nil {
		return fail(ErrInvalid, err)
	}
	w := cs.networks[cs.names[n.Name]]
	switch {
	case w != nil && (!w.ConfigOnly() || len(w.Configs[on.ID].Subnets) > 0):
		return Result{Err: failf(ErrExists, "network %s exists already", n.Name)}
	case cs.count(on.ID) >= maxConfigs:
		return fail(ErrExhausted, fmt.Errorf("node %s has %d config-only networks: remove some", on.Name, maxConfigs))
	case w == nil:
		if err := cs.env.checkNetworkOf(spec.Network{Name: n.Name}, ""); err != nil {
			return Result{Err: err}
		}
	}
	var next []*network
	users := cs.users(n.Name)
	for _, user := range users {
		grown, err := cs.grown(user, on, c)
		if err != nil {
			return fail(ErrInvalid, err)
		}
		next = append(next, grown)
	}
	for i, user := range users {
		user.spaces = next[i].spaces
		cs.renew(user, next[i].Network)
	}
	if w == nil {
		w = &network{Network: spec.Network{ID: n.ID, Name: n.Name, Driver: spec.DriverNull, Labels: n.Labels, Created: n.Created}}
		cs.env.addNetwork(w)
	}
	all := map[string]spec.NetworkConfig{on.ID: c}
	maps.Copy(all, w.Configs)
	w.Configs, w.Version = all, cs.env.Index()
	cs.env.event("network", "create", w.ID, w.Name, "driver", w.Driver)
	return Result{Network: new(w.Network)}
}

// checkedConfig returns a config with a gateway for each subnet.
func checkedConfig(c spec.NetworkConfig) (spec.NetworkConfig, error) {
	switch {
	case len(c.Subnets) == 0:
		return c, errors.New("a config-only network needs the subnet of the LAN: give --subnet")
	case len(c.Gateways) > len(c.Subnets):
		return c, fmt.Errorf("%d gateways for %d subnets", len(c.Gateways), len(c.Subnets))
	case len(c.Subnets) > maxSubnets || len(c.IPRanges) > maxConfigItems || len(c.Reserved) > maxConfigItems:
		return c, fmt.Errorf("use at most %d subnets, %d ranges and %[2]d reserved addresses", maxSubnets, maxConfigItems)
	}
	gateways := make([]netip.Addr, len(c.Subnets))
	copy(gateways, c.Gateways)
	for i, sub := range c.Subnets {
		if err := spec.ValidateSubnet(sub); err != nil {
			return c, err
		}
		if !gateways[i].IsValid() {
			gateways[i] = sub.Addr().Next()
		} else if err := spec.ValidateGateway(gateways[i], sub, c.Subnets, true); err != nil {
			return c, err
		}
	}
	c.Gateways = gateways
	if _, err := newNetwork(spec.Network{Subnets: c.Subnets, Gateways: gateways, IPRanges: c.IPRanges, Reserved: c.Reserved}); err != nil {
		return c, err
	}
	return c, spec.ValidateLANOptions("", c.Options)
}

func (cs configs) count(node string) (n int) {
	for _, w := range cs.networks {
		if _, has := w.Configs[node]; has {
			n++
		}
	}
	return n
}

// users returns the networks that are made from a config-only network, by ID.
func (cs configs) users(name string) (out []*network) {
	for _, id := range slices.Sorted(maps.Keys(cs.networks)) {
		if w := cs.networks[id]; w.ConfigFrom == name {
			out = append(out, w)
		}
	}
	return out
}

// renew gives a network other settings, and tells its nodes and services.
func (cs configs) renew(w *network, next spec.Network) {
	w.Network, w.Version = next, cs.env.Index()
	cs.env.markNetwork(w)
	cs.env.replanAll()
}

// grown returns the settings and address spaces of a network with a further node's config.
func (cs configs) grown(w *network, on *node, c spec.NetworkConfig) (*network, error) {
	n := w.Clone()
	if err := takeConfig(&n, on, c); err != nil {
		return nil, fmt.Errorf("network %s uses it: %w", w.Name, err)
	}
	if err := cs.checkShared(n); err != nil {
		return nil, err
	}
	next, err := newNetwork(n)
	for i := 0; err == nil && i < len(w.spaces); i++ {
		err = next.spaces[i].Inherit(w.spaces[i])
	}
	return next, err
}

// fill gives a new network the settings of its config-only network.
func (cs configs) fill(n *spec.Network) error {
	from, err := cs.env.network(n.ConfigFrom)
	switch {
	case !n.OnLAN():
		return fmt.Errorf("--config-from is for the drivers %s and %s: give an overlay or a bridge its own settings",
			spec.DriverMacvlan, spec.DriverIPVLAN)
	case err != nil:
		return fmt.Errorf("%w: create it with --config-only for each node", err)
	case !from.ConfigOnly():
		return fmt.Errorf("network %s wasn't created with --config-only: name one that was", from.Name)
	case len(n.Subnets)+len(n.Gateways)+len(n.IPRanges)+len(n.Reserved) > 0 || n.MTU != 0 || len(sharedOptions(n.Options)) > 0 ||
		n.Options[spec.OptParent] != "":
		return fmt.Errorf("subnets and options come from %s: omit them, or --config-from", from.Name)
	}
	n.ConfigFrom = from.Name
	for _, id := range slices.Sorted(maps.Keys(from.Configs)) {
		if on := cs.nodes[id]; on != nil {
			if err := takeConfig(n, on, from.Configs[id]); err != nil {
				return err
			}
		}
	}
	return nil
}

// sharedOptions returns the options that must be equal in all configs.
func sharedOptions(all map[string]string) map[string]string {
	out := map[string]string{}
	for k, v := range all {
		if k != spec.OptParent && k != spec.OptEncrypted {
			out[k] = v
		}
	}
	return out
}

// takeConfig adds a node's config to a network.
func takeConfig(n *spec.Network, on *node, c spec.NetworkConfig) error {
	if len(n.Subnets) == 0 {
		options := sharedOptions(c.Options)
		maps.Copy(options, n.Options)
		n.Subnets, n.Gateways, n.Options = c.Subnets, c.Gateways, options
	}
	if !slices.Equal(n.Subnets, c.Subnets) || !slices.Equal(n.Gateways, c.Gateways) ||
		!maps.Equal(sharedOptions(n.Options), sharedOptions(c.Options)) {
		return fmt.Errorf("the config of node %s has other subnets, gateways or options than that of other nodes (%s): "+
			"only the parent, the ranges and the reserved addresses may differ", on.Name, joinPrefixes(n.Subnets))
	}
	for _, r := range c.IPRanges {
		if !slices.ContainsFunc(n.IPRanges, func(o netip.Prefix) bool { return o.Overlaps(r) && o.Bits() <= r.Bits() }) {
			n.IPRanges = append(slices.DeleteFunc(n.IPRanges, r.Overlaps), r)
		}
	}
	slices.SortFunc(n.IPRanges, netip.Prefix.Compare)
	for name, a := range c.Reserved {
		if n.Reserved == nil {
			n.Reserved = map[string]netip.Addr{}
		}
		if had, ok := n.Reserved[name]; ok && had != a {
			name += "@" + on.Name
		}
		n.Reserved[name] = a
	}
	if n.Parents == nil {
		n.Parents = map[string]string{}
	}
	n.Parents[on.ID] = c.Options[spec.OptParent]
	return nil
}

// remove takes a node's config away, or those of all nodes if node is empty.
func (cs configs) remove(w *network, node string) Result {
	users := cs.users(w.Name)
	if _, has := w.Configs[node]; node != "" && !has {
		return Result{Err: &NotFoundError{"network", w.Name}}
	}
	last := node == "" || len(w.Configs) == 1
	for _, user := range users {
		if last || user.hosts[node] != nil {
			return Result{Err: failf(ErrInUse, "network %s is used by network %s: remove that first", w.Name, user.Name)}
		}
	}
	for _, user := range users {
		next := user.Clone()
		delete(next.Parents, node)
		cs.renew(user, next)
	}
	out := w.Network
	if last {
		delete(cs.networks, w.ID)
		delete(cs.names, w.Name)
	} else {
		w.Network = w.Clone()
		delete(w.Configs, node)
		w.Version = cs.env.Index()
	}
	cs.env.event("network", "remove", w.ID, w.Name, "driver", w.Driver)
	return Result{Network: &out}
}
