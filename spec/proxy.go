package spec

import (
	"fmt"
	"slices"
)

// LevelRoutes is the feature level of routes.
const LevelRoutes = 11

// maxProxyConstraints is more than anybody needs to choose nodes.
const maxProxyConstraints = 64

// Proxy holds the cluster's settings for the proxy that serves routes.
type Proxy struct {
	// Constraints choose the proxy's nodes, as those of a service do; none: all nodes.
	Constraints []string `json:"constraints,omitempty" level:"11"`
	// AccessLog makes the proxy write a line for each request.
	AccessLog bool `json:"access_log,omitempty" level:"11"`
}

// RunsOn reports whether a node runs the proxy while the cluster has routes.
func (p Proxy) RunsOn(n Node) bool {
	return n.Level >= LevelRoutes && !slices.ContainsFunc(p.Constraints, func(text string) bool {
		c, err := ParseConstraint(text)
		return err != nil || !c.Match(n)
	})
}

// Validate reports the first thing wrong.
func (p Proxy) Validate() error {
	if len(p.Constraints) > maxProxyConstraints {
		return fmt.Errorf("%d constraints are too many: use %d at most", len(p.Constraints), maxProxyConstraints)
	}
	for _, c := range p.Constraints {
		if _, err := ParseConstraint(c); err != nil {
			return err
		}
	}
	return nil
}
