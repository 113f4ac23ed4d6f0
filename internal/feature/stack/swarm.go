package stack

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"

	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// A Swarm is what the engines of a running swarm have.
type Swarm struct {
	Objects *Objects
	// Volumes have data, which don't come along. They are sorted by name.
	Volumes []string
	// Warnings say what differs from the swarm after an import.
	Warnings []string
}

// ReadSwarm asks a manager of a swarm, at an address as in $DOCKER_HOST. It changes nothing
// there.
func ReadSwarm(ctx context.Context, host string) (*Swarm, error) {
	e, err := dial(host)
	if err != nil {
		return nil, err
	}
	defer e.http.CloseIdleConnections()
	var info system.Info
	if err := e.get(ctx, "/info", &info); err != nil {
		return nil, err
	}
	if !info.Swarm.ControlAvailable {
		return nil, fmt.Errorf("the Docker engine at %s is not a manager of a swarm: name one that 'docker node ls' works on", host)
	}
	var nodes []swarm.Node
	var networks []network.Inspect
	var secrets []swarm.Secret
	var configs []swarm.Config
	var services []swarmService
	for path, into := range map[string]any{"/nodes": &nodes, "/networks": &networks, "/secrets": &secrets, "/configs": &configs, "/services": &services} {
		if err := e.get(ctx, path, into); err != nil {
			return nil, err
		}
	}
	from, err := e.origin(ctx, nodes, networks, services)
	if err != nil {
		return nil, err
	}
	out := &Swarm{Objects: &Objects{}}
	warn := func(kind, name string, warnings []string) {
		for _, w := range warnings {
			out.Warnings = append(out.Warnings, kind+" "+name+": "+w)
		}
	}
	o := out.Objects
	for _, n := range nodes {
		if len(n.Spec.Labels) > 0 {
			o.Nodes = append(o.Nodes, Node{n.Description.Hostname, n.Spec.Labels})
		}
	}
	for _, n := range networks {
		if n.Scope == "swarm" && !n.Ingress {
			req, warnings := docker.FitNetwork(withConfig(toRequest(n), n.ConfigFrom.Network, networks))
			o.Networks = append(o.Networks, req)
			warn("network", n.Name, warnings)
		}
	}
	for _, s := range secrets {
		b := Blob{Kind: spec.KindSecret, Name: s.Spec.Name, Labels: s.Spec.Labels, Hidden: true}
		if s.Spec.Templating != nil {
			b.Template = s.Spec.Templating.Name
		}
		o.Blobs = append(o.Blobs, b)
	}
	for _, c := range configs {
		b := Blob{Kind: spec.KindConfig, Name: c.Spec.Name, Labels: c.Spec.Labels, Data: c.Spec.Data}
		if c.Spec.Templating != nil {
			b.Template = c.Spec.Templating.Name
		}
		o.Blobs = append(o.Blobs, b)
	}
	for _, s := range services {
		adapted, warnings, ok := from.adapt(s)
		if warn("service", s.Spec.Name, warnings); !ok {
			continue
		}
		o.Services = append(o.Services, Service{Spec: adapted})
		if c := s.Spec.TaskTemplate.ContainerSpec; c != nil {
			for _, m := range c.Mounts {
				if m.Type == "volume" && m.Source != "" {
					out.Volumes = append(out.Volumes, m.Source)
				}
			}
		}
	}
	slices.Sort(out.Warnings)
	slices.Sort(out.Volumes)
	out.Volumes = slices.Compact(out.Volumes)
	slices.SortFunc(o.Nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(o.Networks, func(a, b networkRequest) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(o.Blobs, func(a, b Blob) int { return cmp.Or(-cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name)) })
	slices.SortFunc(o.Services, func(a, b Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
	return out, nil
}

// origin returns what services refer to by ID.
func (e *engine) origin(ctx context.Context, nodes []swarm.Node, networks []network.Inspect, services []swarmService,
) (origin, error) {
	o := origin{nodes: map[string]string{}, networks: map[string]network.Inspect{}, tasks: map[string][]swarm.Task{}}
	for _, n := range nodes {
		o.nodes[n.ID] = n.Description.Hostname
	}
	for _, n := range networks {
		o.networks[n.ID] = n
	}
	var tasks []swarm.Task
	if err := e.get(ctx, "/tasks", &tasks); err != nil && !errors.As(err, new(absent)) {
		return o, err
	}
	// The networks host and bridge have IDs in services that the list of networks lacks.
	for _, t := range tasks {
		o.tasks[t.ServiceID] = append(o.tasks[t.ServiceID], t)
		for _, a := range t.NetworksAttachments {
			if _, ok := o.networks[a.Network.ID]; !ok {
				o.networks[a.Network.ID] = network.Inspect{Network: network.Network{Name: a.Network.Spec.Name}}
			}
		}
	}
	for _, s := range services {
		for _, a := range slices.Concat(s.Spec.TaskTemplate.Networks, s.Spec.Networks) {
			n, ok := o.networks[a.Target]
			if ok {
				continue
			}
			if err := e.get(ctx, "/networks/"+url.PathEscape(a.Target), &n); err != nil && !errors.As(err, new(absent)) {
				return o, err
			}
			o.networks[a.Target] = n
		}
	}
	return o, nil
}

// absent is the error of a request for something that the engine doesn't have.
type absent struct{ error }

// toRequest is what asks for a network like one that exists.
func toRequest(n network.Inspect) networkRequest {
	out := networkRequest{Name: n.Name, Driver: n.Driver, Internal: n.Internal, Attachable: n.Attachable, Labels: n.Labels, Options: n.Options}
	out.EnableIPv6 = &n.EnableIPv6
	delete(out.Options, "com.docker.network.driver.overlay.vxlanid_list") // which the swarm has given it
	if len(n.IPAM.Config) > 0 {
		out.IPAM = &network.IPAM{Driver: n.IPAM.Driver, Config: n.IPAM.Config}
	}
	return out
}

// engine is a client of Docker's API that only reads.
type engine struct {
	http *http.Client
	host string // as the user wrote it
	base string
}

const (
	answerWithin = 30 * time.Second
	maxAnswer    = 256 << 20 // bytes; configs have up to 1 MB each
)

func dial(host string) (*engine, error) {
	scheme, rest, ok := strings.Cut(host, "://")
	if !ok && strings.HasPrefix(host, "/") {
		scheme, rest = "unix", host
	}
	e := &engine{host: host, base: "http://docker"}
	t := &http.Transport{ResponseHeaderTimeout: answerWithin}
	switch {
	case scheme == "unix" && rest != "":
		t.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{Timeout: answerWithin}).DialContext(ctx, "unix", rest)
		}
	case (scheme == "tcp" || scheme == "http") && rest != "":
		e.base = (&url.URL{Scheme: "http", Host: strings.TrimSuffix(rest, "/")}).String()
	default:
		return nil, fmt.Errorf("%q is not an address of Docker: use unix:///var/run/docker.sock on a manager of the swarm, or tcp://HOST:PORT without TLS", host)
	}
	e.http = &http.Client{Transport: t}
	return e, nil
}

func (e *engine) get(ctx context.Context, path string, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, e.base+path, nil)
	if err != nil {
		return err
	}
	resp, err := e.http.Do(req)
	if err != nil {
		var u *url.Error
		if errors.As(err, &u) {
			err = u.Err
		}
		return fmt.Errorf("the Docker engine at %s does not respond: %w", e.host, err)
	}
	defer resp.Body.Close()
	body := io.LimitReader(resp.Body, maxAnswer)
	if resp.StatusCode != http.StatusOK {
		var said struct{ Message string }
		_ = json.NewDecoder(body).Decode(&said)
		err := fmt.Errorf("the Docker engine at %s refuses GET %s: %s", e.host, path, cmp.Or(said.Message, resp.Status))
		if resp.StatusCode == http.StatusNotFound {
			return absent{err}
		}
		return err
	}
	if err := json.NewDecoder(body).Decode(into); err != nil {
		return fmt.Errorf("the answer of %s to GET %s can't be read: %w", e.host, path, err)
	}
	return nil
}
