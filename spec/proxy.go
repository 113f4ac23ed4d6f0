package spec

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// maxProxyConstraints is more than anybody needs to choose nodes.
const maxProxyConstraints = 64

// maxTrusted is more than the subnets of a large CDN.
const maxTrusted = 1024

// Proxy holds the cluster's settings for the proxy that serves routes.
type Proxy struct {
	// Constraints choose the proxy's nodes, as those of a service do; none: all nodes.
	Constraints []string `json:"constraints,omitempty" level:"11"`
	// AccessLog makes the proxy write a line for each request.
	AccessLog bool `json:"access_log,omitempty" level:"11"`
	// Trusted are the proxies in front, whose headers name the client.
	Trusted []netip.Prefix `json:"trusted,omitempty" level:"17"`
	// ProxyProtocol lets these proxies begin a connection with a header of the PROXY protocol.
	ProxyProtocol bool `json:"proxy_protocol,omitempty" level:"17"`
	// Closed is sorted by name. The managers set it, and replace it as a whole.
	Closed []ClosedPath `json:"closed,omitempty" level:"30"`
}

// ClosedPath is the path of a removed route with guards. The proxy answers it with 404, because a route without these
// guards would get its requests.
type ClosedPath struct {
	Host   string `json:"host,omitempty" level:"30"`
	Path   string `json:"path,omitempty" level:"30"`
	Match  string `json:"match,omitempty" level:"30"` // that option of the removed route
	HTTP   bool   `json:"http,omitempty" level:"30"`
	Guards string `json:"guards,omitempty" level:"30"` // their names, separated by commas
}

// Name returns the name of the removed route.
func (c ClosedPath) Name() string { return c.Host + c.Path }

// RunsOn reports whether a node runs the proxy while the cluster has routes.
func (p Proxy) RunsOn(n Node) bool {
	return !slices.ContainsFunc(p.Constraints, func(text string) bool {
		c, err := ParseConstraint(text)
		return err != nil || !c.Match(n)
	})
}

// Validate reports the first thing wrong.
func (p Proxy) Validate() error {
	if len(p.Constraints) > maxProxyConstraints {
		return fmt.Errorf("%d constraints are too many: use %d at most", len(p.Constraints), maxProxyConstraints)
	}
	switch {
	case len(p.Trusted) > maxTrusted:
		return fmt.Errorf("%d trusted proxies are too many: use %d subnets at most", len(p.Trusted), maxTrusted)
	case slices.ContainsFunc(p.Trusted, func(x netip.Prefix) bool { return !x.IsValid() }):
		return errors.New("a trusted proxy is not valid: use an address or a subnet, like 192.0.2.0/24")
	case p.ProxyProtocol && len(p.Trusted) == 0:
		return errors.New("only trusted proxies may use the PROXY protocol: name them with --trusted-proxy")
	}
	for _, c := range p.Constraints {
		if _, err := ParseConstraint(c); err != nil {
			return err
		}
	}
	return nil
}
