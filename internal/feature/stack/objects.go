package stack

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// Labels that 'docker stack' gives what it makes.
const (
	LabelStack = spec.LabelStack          // of all that belongs to a stack
	LabelImage = "com.docker.stack.image" // of a service: its image as the file has it
)

// Objects are things that a cluster is to have, in the words of Docker's API, in which
// networks, secrets and configs are known by name.
type Objects struct {
	Stack    string // "" if they are of no stack, or of several
	Nodes    []Node `json:",omitempty"`
	Networks []network.CreateRequest
	Blobs    []Blob // secrets, then configs
	Needs    []Need
	Services []Service
	// DependsOn lists the services that each service waits for, by full names. It has no cycles, and names
	// only members of Services.
	DependsOn map[string][]Dependency `json:",omitempty"`

	file   *File           // nil if they aren't of stack files
	left   map[string]bool // services of the files that the deploy leaves as they are, by name
	former *formerDeploy   // nil if they aren't of a rollback
}

// Blob is a secret or a config.
type Blob struct {
	Kind   spec.BlobKind
	Name   string
	Labels map[string]string
	Data   []byte
	// Template is the driver that fills in the data's templates for each task, or "".
	Template string `json:",omitempty"`
	// Hidden is set if the data are not known, as those of another cluster's secrets.
	Hidden bool `json:",omitempty"`

	kept string // in a rollback: the ID of the version that has the data
}

// Node is a machine that is to have labels.
type Node struct {
	Name   string
	Labels map[string]string
}

// Need is something that has to be there already.
type Need struct {
	Kind, Name string // network, secret or config
	Place      string // FILE:LINE that asks for it
}

// Service is a service as Docker's command would post it.
type Service struct {
	Spec swarm.ServiceSpec
	// Place is FILE:LINE of the service, if it is of a file.
	Place string
	// Own sets what the file says and Docker's API has no field for. It may be nil.
	Own func(*spec.ServiceSpec) `json:"-"`
	// Canary makes a deploy start a new version of the service as a canary. It may be nil.
	Canary *spec.CanaryRequest `json:"-"`

	chosen    []chosenAddress
	macs      []chosenAddress
	key       string               // its name in the files
	unnamed   bool                 // it is built, and the files name no image
	built     string               // the image with its digest that this deploy has built
	onlyBuilt bool                 // its pull_policy is build
	pull      string               // the policy of an ImageResolveRequest
	platform  string               // as the file names it
	tie       string               // see File.tie
	anchor    *anchor              // of a tied service of a Compose project; may be nil
	former    *shoalv1.ServiceSpec // in a rollback: the spec to restore; Spec has only the name then

	namesPause bool // the file says whether its schedule is paused
}

// located adds to an error which service it is about, and where that is.
func (s Service) located(err error) error {
	prefix := "service " + s.Spec.Name + ": "
	if strings.HasPrefix(err.Error(), prefix) {
		prefix = ""
	}
	if s.Place != "" {
		prefix = s.Place + ": " + prefix
	}
	return fmt.Errorf("%s%w", prefix, err)
}

// Objects are what a file asks for as a stack of a name.
func (f *File) Objects(stack string) (*Objects, error) {
	if err := spec.ValidateName("stack", stack); err != nil {
		return nil, err
	}
	if f.Project == nil {
		return nil, errors.New("the files were read without their variables: read them again to deploy them")
	}
	out, err := f.objects(stack)
	return out, f.read.Hider.Error(err)
}

func (f *File) objects(stack string) (*Objects, error) {
	if err := f.checkGaps(); err != nil {
		return nil, err
	}
	out := &Objects{Stack: stack, file: f}
	if err := f.networks(out); err != nil {
		return nil, err
	}
	if err := f.blobs(out, spec.KindSecret, f.Project.Secrets); err != nil {
		return nil, err
	}
	if err := f.blobs(out, spec.KindConfig, f.Project.Configs); err != nil {
		return nil, err
	}
	if len(f.Project.Services) == 0 && len(f.Project.DisabledServices) == 0 {
		return nil, fmt.Errorf("%s: there is no service in it", f.sources.Place())
	}
	errs := []error{f.checkVolumeSettings(stack)}
	for _, name := range slices.Sorted(maps.Keys(f.Project.Services)) {
		s, err := f.service(stack, f.Project.Services[name])
		if err != nil {
			errs = append(errs, err)
			continue
		}
		out.Services = append(out.Services, s)
	}
	out.DependsOn = f.scopedDependencies(stack)
	return out, errors.Join(errs...)
}

// An at is an error about a key of a service.
type at struct {
	key  string
	item string // a part of the text of an item, if the key has a list
	err  error
}

func (e *at) Error() string { return e.err.Error() }
func (e *at) Unwrap() error { return e.err }

func wrong(key, format string, args ...any) error { return wrongItem(key, "", format, args...) }

func wrongItem(key, item, format string, args ...any) error {
	return &at{key, item, fmt.Errorf(format, args...)}
}

// scoped is the name that something of a stack has in the cluster.
func scoped(stack, key, name string, external bool) string {
	switch {
	case name != "":
		return name
	case external:
		return key
	}
	return stack + "_" + key
}

// stackLabels are labels with the one of the stack.
func stackLabels(stack string, labels map[string]string) map[string]string {
	out := maps.Clone(labels)
	if out == nil {
		out = map[string]string{}
	}
	out[LabelStack] = stack
	return out
}

const defaultNetwork = "default"

// networks are those that a service is on; others are not made, as in Docker.
func (f *File) networks(out *Objects) error {
	for _, key := range f.usedNetworks() {
		n, defined := f.Project.Networks[key]
		if !defined && key != defaultNetwork {
			return fmt.Errorf("%s: network %s is not defined: add it under the top-level networks", f.usedAt("networks", key), key)
		}
		name := scoped(out.Stack, key, n.Name, bool(n.External))
		if n.External {
			out.Needs = append(out.Needs, Need{"network", name, f.sources.Place("networks", key)})
			continue
		}
		req, err := f.network(out.Stack, key)
		if err != nil {
			return err
		}
		out.Networks = append(out.Networks, req)
	}
	return nil
}

// usedNetworks returns the keys of the networks that services are on.
func (f *File) usedNetworks() []string {
	used := map[string]bool{}
	for _, s := range f.Project.Services {
		if len(s.Networks) == 0 {
			used[defaultNetwork] = true
		}
		for n := range s.Networks {
			used[n] = true
		}
	}
	return slices.Sorted(maps.Keys(used))
}

// network returns the request for a network of the file that isn't external.
func (f *File) network(stack, key string) (network.CreateRequest, error) {
	n := f.Project.Networks[key]
	req := network.CreateRequest{Name: scoped(stack, key, n.Name, false), Driver: cmp.Or(n.Driver, spec.DriverOverlay),
		Internal: n.Internal, Attachable: n.Attachable, Options: n.DriverOpts, Labels: stackLabels(stack, n.Labels)}
	req.EnableIPv6 = n.EnableIPv6
	if n.Ipam.Driver != "" || len(n.Ipam.Config) > 0 {
		req.IPAM = &network.IPAM{Driver: n.Ipam.Driver}
	}
	for _, p := range n.Ipam.Config {
		if p == nil || p.Subnet == "" {
			continue
		}
		c := network.IPAMConfig{}
		var err error
		if c.Subnet, err = netip.ParsePrefix(p.Subnet); err != nil {
			return req, fmt.Errorf("%s: subnet %q: write an address and a length, like 10.1.0.0/24",
				f.sources.Place("networks", key, "ipam", "config"), p.Subnet)
		}
		if p.Gateway != "" {
			if c.Gateway, err = netip.ParseAddr(p.Gateway); err != nil {
				return req, fmt.Errorf("%s: gateway %q is not an IP address",
					f.sources.Place("networks", key, "ipam", "config"), p.Gateway)
			}
		}
		if p.IPRange != "" {
			if c.IPRange, err = netip.ParsePrefix(p.IPRange); err != nil {
				return req, fmt.Errorf("%s: ip_range %q: write an address and a length, like 10.1.0.0/25",
					f.sources.Place("networks", key, "ipam", "config"), p.IPRange)
			}
		}
		for name, text := range p.AuxiliaryAddresses {
			addr, err := netip.ParseAddr(text)
			if err != nil {
				return req, fmt.Errorf("%s: aux_addresses: %q is not an IP address",
					f.sources.Place("networks", key, "ipam", "config"), text)
			}
			if c.AuxAddress == nil {
				c.AuxAddress = map[string]netip.Addr{}
			}
			c.AuxAddress[name] = addr
		}
		req.IPAM.Config = append(req.IPAM.Config, c)
	}
	return req, nil
}

// checkNetworks warns of the settings of networks that work differently than on a swarm.
func (f *File) checkNetworks() {
	for _, key := range f.usedNetworks() {
		req, err := f.network("", key)
		if err != nil || f.Project.Networks[key].External {
			continue // Objects reports the error
		}
		_, warnings := docker.FitNetwork(req)
		for _, w := range warnings {
			f.warn("%s: network %s: %s", f.sources.Place("networks", key), key, w)
		}
	}
	for _, name := range f.Project.ServiceNames() {
		_, warnings := f.attachments("", f.Project.Services[name])
		for _, w := range warnings {
			f.warn("%s: service %s: %s", f.sources.Place("services", name, "networks"), name, w)
		}
	}
}

// usedAt is the place where a service names one of the networks, secrets and so on.
func (f *File) usedAt(kind, key string) string {
	for _, name := range slices.Sorted(maps.Keys(f.Project.Services)) {
		s := f.Project.Services[name]
		var uses bool
		switch kind {
		case "networks":
			_, uses = s.Networks[key]
		case "secrets":
			uses = slices.ContainsFunc(s.Secrets, func(r types.ServiceSecretConfig) bool { return r.Source == key })
		case "configs":
			uses = slices.ContainsFunc(s.Configs, func(r types.ServiceConfigObjConfig) bool { return r.Source == key })
		}
		if uses {
			return f.sources.Place("services", name, kind)
		}
	}
	return f.sources.Place(kind, key)
}

// maxData is how many bytes the secrets of a stack may have, and also its configs.
const maxData = 64 << 20

// blobs reads the data of all secrets or configs.
func (f *File) blobs(out *Objects, kind spec.BlobKind, defined any) error {
	objects := map[string]types.FileObjectConfig{}
	switch defined := defined.(type) {
	case types.Secrets:
		for k, v := range defined {
			objects[k] = types.FileObjectConfig(v)
		}
	case types.Configs:
		for k, v := range defined {
			objects[k] = types.FileObjectConfig(v)
		}
	}
	section, total := string(kind)+"s", 0
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		o := objects[key]
		place, name := f.sources.Place(section, key), scoped(out.Stack, key, o.Name, bool(o.External))
		if o.External {
			out.Needs = append(out.Needs, Need{string(kind), name, place})
			continue
		}
		b := Blob{Kind: kind, Name: name, Labels: stackLabels(out.Stack, o.Labels), Template: o.TemplateDriver}
		switch {
		case o.Driver != "":
			return fmt.Errorf("%s: %s driver %s is not supported: use 'file:'", f.sources.Place(section, key, "driver"), kind, o.Driver)
		case o.TemplateDriver != "" && o.TemplateDriver != spec.TemplatingGo:
			return fmt.Errorf("%s: template driver %s is not supported: use %s", f.sources.Place(section, key, "template_driver"), o.TemplateDriver, spec.TemplatingGo)
		case o.File != "":
			data, err := reader.ReadFile(o.File)
			if err != nil {
				return fmt.Errorf("%s: %s %s: %w", place, kind, key, err)
			}
			b.Data = data
		case o.Environment != "":
			v, ok := f.Project.Environment[o.Environment]
			if !ok {
				return fmt.Errorf("%s: %s %s: $%s is not set", place, kind, key, o.Environment)
			}
			b.Data = []byte(v)
		case o.Content != "":
			b.Data = []byte(o.Content)
		default:
			return fmt.Errorf("%s: %s %s has no content: name its file with 'file:', or write 'external: true'", place, kind, key)
		}
		if total += len(b.Data); total > maxData {
			return fmt.Errorf("%s: the %s have more than %d MiB together: put large data into an image or a volume",
				place, section, maxData>>20)
		}
		out.Blobs = append(out.Blobs, b)
	}
	return nil
}

// known tells whether a network is one of the cluster, not a mode such as host.
func known(name string) bool { return container.NetworkMode(name).IsUserDefined() }
