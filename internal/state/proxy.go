package state

import (
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// ProxySettings are the cluster's settings for routes.
type ProxySettings struct {
	Proxy   spec.Proxy  `json:"proxy,omitzero" level:"11"`
	Issuer  spec.Issuer `json:"issuer,omitzero" level:"11"`
	Version uint64      `json:"version,omitempty" level:"11"` // Raft index of the last change
}

// UpdateProxy replaces the settings for routes.
type UpdateProxy struct {
	// Settings have the Version that they replace, or 0 for any. The proposer has checked their Issuer.
	Settings ProxySettings `json:"settings,omitzero" level:"11"`
}

// ProxySettings returns the settings for routes, whose version is at least 1.
func (s *State) ProxySettings() ProxySettings {
	out := s.proxy
	out.Version = max(out.Version, 1)
	return out
}

// ProxyNodes returns the nodes that run the proxy while the cluster has routes, by name.
func (s *State) ProxyNodes() []spec.Node {
	return s.NodesWhere(func(n *spec.Node) bool { return s.RunsProxy(n.ID) })
}

// RunsProxy reports whether a node is one of ProxyNodes.
func (s *State) RunsProxy(nodeID string) bool {
	n := s.nodes[nodeID]
	return n != nil && !n.expelled && s.routing.proxyOn(n, s.proxy.Proxy).RunsOn(n.Node)
}

// proxyOn returns the proxy's settings as a node gets them. An older node would serve routes without the
// protection of their options, so it gets a constraint that it doesn't meet.
func (x *routing) proxyOn(n *node, p spec.Proxy) spec.Proxy {
	newer := x.needs[min(max(n.Level, 0), levels.Current)+1:]
	if slices.ContainsFunc(newer, func(routes int) bool { return routes > 0 }) {
		p.Constraints = append(slices.Clip(p.Constraints), "node.id!="+n.ID)
	}
	return p
}

func (s *State) updateProxy(c *UpdateProxy) Result {
	if v := c.Settings.Version; v != 0 && v != s.ProxySettings().Version {
		return Result{Err: failf(ErrConflict, "the settings for routes were changed in the meantime: try again")}
	}
	if err := c.Settings.Proxy.Validate(); err != nil {
		return Result{Err: failf(ErrInvalid, "%w", err)}
	}
	if len(c.Settings.Proxy.Trusted) > 0 {
		if err := allNodesKnow(s.order, levels.V0_4, "trusted proxies"); err != nil {
			return Result{Err: err}
		}
	}
	if level, what := c.Settings.Issuer.NeedsLevel(); c.Settings.Issuer.Challenge != s.proxy.Issuer.Challenge {
		if err := allNodesKnow(s.order, level, "this "+what); err != nil {
			return Result{Err: err}
		}
	}
	for _, name := range []string{c.Settings.Issuer.DNSSecret, c.Settings.Issuer.EABSecret} {
		if _, ok := s.SecretData(name); !ok && name != "" {
			return Result{Err: &NotFoundError{"secret", name}}
		}
	}
	otherIssuer := c.Settings.Issuer != s.proxy.Issuer
	closed := s.proxy.Proxy.Closed
	s.proxy, s.changed = c.Settings, s.index
	s.proxy.Version, s.proxy.Proxy.Closed = s.index, closed
	if otherIssuer {
		hosts, _ := s.HostsSince(0)
		for _, name := range hosts {
			s.certificates.resume(s.Host(name))
			s.hostChanged(name)
		}
	}
	s.event("cluster", "update", s.cluster.ID, s.cluster.ID, "settings", "routes")
	return Result{}
}
