// Package joining reads the address that a node is to join at, and the manager's answer.
package joining

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/defaults"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// ManagerAddr reads the address of a manager to join, with its port or without. The
// result has a port.
func ManagerAddr(s string) (string, error) {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		host, port = s, strconv.Itoa(defaults.ControlPort)
	}
	a, err := spec.ParseAddr(host)
	if err != nil { // a name
		return net.JoinHostPort(strings.Trim(host, "[]"), port), nil
	}
	switch {
	case a.IsUnspecified() || a.IsMulticast():
		return "", fmt.Errorf("%s is not the address of a manager: 'shoal node ls' on a manager shows the addresses", a)
	case a.Is6() && a.IsLinkLocalUnicast():
		return "", fmt.Errorf("address %s is link-local, so it has another meaning on each machine: give the address that the manager advertises", a)
	}
	return net.JoinHostPort(a.String(), port), nil
}

// ClusterOf is the Cluster of an answer.
func ClusterOf(c *shoalv1.Cluster) (state.Cluster, error) {
	if c.GetId() == "" {
		return state.Cluster{}, errors.New("the manager's answer has no cluster ID")
	}
	out := state.Cluster{ID: c.Id, SubnetSize: int(c.SubnetSize), DataPathPort: int(c.DataPathPort), Encrypt: c.Encrypt, Mesh: c.GetMesh(),
		MeshIsolation: c.GetMeshIsolation()}
	for _, p := range c.AddressPools {
		pfx, err := netip.ParsePrefix(p)
		if err != nil {
			return out, fmt.Errorf("address pool in the manager's answer: %w", err)
		}
		out.Pools = append(out.Pools, pfx)
	}
	return out, nil
}

// Addrs returns the control addresses of managers.
func Addrs(managers []*shoalv1.NodeInfo) (out []string) {
	for _, n := range managers {
		out = append(out, net.JoinHostPort(n.Addr, strconv.Itoa(int(n.ControlPort))))
	}
	return out
}

// Clients returns a client for each address.
func Clients(client connect.HTTPClient, addrs []string) (out []rpc.ControlClient) {
	for _, addr := range addrs {
		out = append(out, rpc.NewControlClient(client, "http://"+addr))
	}
	return out
}

// Explain says what to do about a call to join at remote that has failed.
func Explain(remote string, err error) error {
	var wrong *peer.WrongClusterError
	var handshake *peer.HandshakeError
	var refused *connect.Error
	switch {
	case errors.As(err, &refused) && refused.Meta().Get(peer.NoLeaderHeader) != "":
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf("%s; if most managers are lost for good, or were installed again, "+
			"first run 'shoal init --force-new-cluster' on a manager that is left", refused.Message()))
	case errors.As(err, &wrong):
		return connect.NewError(connect.CodePermissionDenied, wrong)
	case errors.As(err, &handshake):
		return connect.NewError(connect.CodeFailedPrecondition,
			fmt.Errorf("%s responds, but isn't a manager of a cluster: %w", remote, handshake.Err))
	case connect.CodeOf(err) == connect.CodeUnavailable && !connect.IsWireError(err):
		_, port, _ := net.SplitHostPort(remote)
		return connect.NewError(connect.CodeUnavailable,
			fmt.Errorf("no manager answers at %s: check the address, and that port %s/tcp is open to this node: %w", remote, port, err))
	}
	return err
}

// Overlaps warns of each of the cluster's subnets that overlaps a route of this machine. routes may be nil.
func Overlaps(subnets map[string]string, routes func() []netip.Prefix) (out []string) {
	if routes == nil {
		return nil
	}
	own := routes()
	for text, name := range subnets {
		sub, _ := netip.ParsePrefix(text) // an invalid one overlaps nothing
		if i := slices.IndexFunc(own, sub.Overlaps); i >= 0 {
			out = append(out, fmt.Sprintf("subnet %s of network %s overlaps this machine's route to %s, so tasks on that network "+
				"can't reach machines there: put those that need to on a network with another --subnet", sub, name, own[i]))
		}
	}
	slices.Sort(out)
	return out
}
