package cni

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"

	"github.com/shoalnet/shoal/spec"
)

// Plugin is the name of the plugin's binary, and its type in configurations.
const Plugin = "shoal-cni"

// conf is the plugin's part of a network configuration.
type conf struct {
	types.PluginConf
	Network string `json:"network,omitempty"` // Shoal's; empty: Name
	Socket  string `json:"socket,omitempty"`  // of the agent; empty: the default
	// Labels are given to every container that uses the configuration.
	Labels map[string]string `json:"labels,omitempty"`
	// PodmanRoot is the graphroot of podman's storage.conf, if that isn't the default.
	PodmanRoot string `json:"podmanRoot,omitempty"`

	// RuntimeConfig is what the runtime fills in for each container, by capability.
	RuntimeConfig struct {
		Aliases      aliases       `json:"aliases"`
		IPs          []string      `json:"ips"`
		MAC          string        `json:"mac"`
		PortMappings []portMapping `json:"portMappings"`
	} `json:"runtimeConfig,omitzero"`

	// Args are those that the runtime gives the same way for all plugins.
	Args struct {
		CNI struct {
			IPs    []string `json:"ips"`
			MAC    string   `json:"mac"`
			Labels []struct {
				Key   string `json:"key"`
				Value string `json:"value"`
			} `json:"labels"`
		} `json:"cni"`
	} `json:"args,omitzero"`
}

// portMapping is a published port, as runtimes write it.
type portMapping struct {
	HostPort      int    `json:"hostPort"`
	ContainerPort int    `json:"containerPort"`
	Protocol      string `json:"protocol"`
	HostIP        string `json:"hostIP"`
}

// aliases are further names by the network's name. Some runtimes give a plain list.
type aliases map[string][]string

// UnmarshalJSON implements json.Unmarshaler.
func (a *aliases) UnmarshalJSON(b []byte) error {
	var list []string
	if json.Unmarshal(b, &list) == nil {
		*a = aliases{"": list}
		return nil
	}
	var m map[string][]string
	if err := json.Unmarshal(b, &m); err != nil {
		return fmt.Errorf("aliases: want a list of names for each network: %w", err)
	}
	*a = m
	return nil
}

// envArgs are those in CNI_ARGS that the plugin knows. podman and nerdctl give single addresses
// there, and podman the container's name.
type envArgs struct {
	types.CommonArgs
	IP                        types.UnmarshallableString
	MAC                       types.UnmarshallableString
	K8S_POD_NAME              types.UnmarshallableString //nolint:revive,staticcheck // the name that runtimes give
	NERDCTL_CNI_DHCP_HOSTNAME types.UnmarshallableString //nolint:revive,staticcheck // the same
}

// request is what a runtime wants for one container.
type request struct {
	conf
	owner  spec.Owner
	name   string // wanted; it may be taken
	at     spec.NetworkAttachment
	ports  []spec.Port
	bundle map[string]string // annotations of a container of nerdctl
}

// identify returns what names an attachment, which is all that DEL needs. It skips wrong values.
func identify(args *skel.CmdArgs) request {
	var c struct{ Name, Network, Socket string }
	_ = json.Unmarshal(args.StdinData, &c) // parse reports the error
	r := request{owner: spec.Owner{Kind: spec.OwnerCNI, ID: args.ContainerID, Netns: args.Netns}}
	r.Name, r.Network, r.Socket = c.Name, cmp.Or(c.Network, c.Name), c.Socket
	r.at = spec.NetworkAttachment{Network: r.Network, Iface: args.IfName}
	return r
}

// parse returns what the runtime wants. With an error it still returns what identify does.
func parse(args *skel.CmdArgs) (request, error) {
	r := identify(args)
	if err := json.Unmarshal(args.StdinData, &r.conf); err != nil {
		return r, types.NewError(types.ErrDecodingFailure, "can't decode the network configuration", err.Error())
	}
	bad := func(format string, a ...any) (request, error) {
		return r, types.NewError(types.ErrInvalidNetworkConfig, fmt.Sprintf(format, a...), "")
	}
	if r.Network == "" {
		r.Network = r.Name
	}
	var env envArgs
	env.IgnoreUnknown = true
	if args.Args != "" {
		if err := types.LoadArgs(args.Args, &env); err != nil {
			return r, types.NewError(types.ErrInvalidEnvironmentVariables, "CNI_ARGS: "+err.Error(), "")
		}
	}
	ips := slices.Concat(r.RuntimeConfig.IPs, r.Args.CNI.IPs)
	if env.IP != "" {
		ips = append(ips, strings.Split(string(env.IP), ",")...)
	}
	for _, s := range ips {
		ip, _, _ := strings.Cut(s, "/") // the length is the subnet's
		a, err := netip.ParseAddr(ip)
		if err != nil {
			return bad("static address %q: want an IP address", s)
		}
		if a = a.Unmap(); !slices.Contains(r.at.Addrs, a) {
			r.at.Addrs = append(r.at.Addrs, a)
		}
	}
	if mac := cmp.Or(r.RuntimeConfig.MAC, r.Args.CNI.MAC, string(env.MAC)); mac != "" {
		m, err := net.ParseMAC(mac)
		if err != nil {
			return bad("MAC address %q: want six bytes, like 02:42:ac:11:00:02", mac)
		}
		r.at.MAC = m.String()
	}
	r.name = string(env.K8S_POD_NAME)
	if env.NERDCTL_CNI_DHCP_HOSTNAME != "" {
		r.bundle = annotations("config.json")
		r.name = r.bundle["nerdctl/name"]
	}
	if spec.ValidateNewName("task", r.name) != nil {
		r.name = spec.SpareName("cni", args.ContainerID)
	}
	for _, name := range slices.Concat(r.RuntimeConfig.Aliases[""], r.RuntimeConfig.Aliases[r.Name]) {
		if name != r.name && !slices.Contains(r.at.Aliases, name) {
			r.at.Aliases = append(r.at.Aliases, name)
		}
	}
	for _, p := range r.RuntimeConfig.PortMappings {
		out := spec.Port{Published: uint16(p.HostPort), Target: uint16(p.ContainerPort), Protocol: strings.ToLower(cmp.Or(p.Protocol, "tcp")), Mode: spec.PortHost}
		if p.HostPort < 1 || p.HostPort > 65535 || p.ContainerPort < 1 || p.ContainerPort > 65535 {
			return bad("published port %d to %d: use 1 to 65535", p.HostPort, p.ContainerPort)
		}
		if p.HostIP != "" {
			a, err := netip.ParseAddr(p.HostIP)
			if err != nil {
				return bad("published port %d: %q is not an IP address", p.HostPort, p.HostIP)
			}
			if !a.IsUnspecified() {
				out.Addr = a.Unmap()
			}
		}
		r.ports = append(r.ports, out)
	}
	var err error
	if r.ports, err = spec.DistinctPorts(r.ports); err != nil {
		return bad("%v", err)
	}
	return r, nil
}

// annotations returns those of a bundle's configuration. nerdctl tells plugins only a container's
// hostname. But it runs them in the container's bundle, whose annotations have the name.
func annotations(config string) map[string]string {
	var c struct {
		Annotations map[string]string `json:"annotations"`
	}
	b, err := os.ReadFile(config)
	if err != nil || json.Unmarshal(b, &c) != nil {
		return nil
	}
	return c.Annotations
}

// short is the part of a container's ID that people see.
func short(id string) string { return id[:min(len(id), 12)] }

// List returns the configuration with which a container runtime attaches containers to a network.
// The socket is the agent's, "" for the default.
func List(network, socket string) ([]byte, error) {
	plugin := map[string]any{"type": Plugin, "capabilities": map[string]bool{"aliases": true, "ips": true, "mac": true, "portMappings": true}}
	if socket != "" {
		plugin["socket"] = socket
	}
	// Runtimes that know only one version read cniVersion: podman 4 knows 1.0.0.
	b, err := json.MarshalIndent(struct {
		CNIVersion  string   `json:"cniVersion"`
		CNIVersions []string `json:"cniVersions"`
		Name        string   `json:"name"`
		Plugins     []any    `json:"plugins"`
	}{"1.0.0", []string{"1.0.0", "1.1.0"}, network, []any{plugin}}, "", "  ")
	return append(b, '\n'), err
}
