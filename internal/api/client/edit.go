package client

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// ErrReplicas has Docker's words.
var ErrReplicas = fmt.Errorf("replicas can only be used with mode %s or %s", spec.ModeReplicated, spec.ModeReplicatedJob)

// An Edit changes the spec of a service piece by piece, by the rules of Docker's 'service
// update': what is added replaces what has the same key, and what is not there may be
// removed, so that a script may be run again. Begin one with [EditService]; what stands in
// Spec in the end is sent by [Client.UpdateService].
type Edit struct {
	Service *shoalv1.Service     // as it is
	Spec    *shoalv1.ServiceSpec // as it is to be
}

// EditService begins to edit a copy of a service's spec.
func EditService(s *shoalv1.Service) *Edit {
	sp := proto.CloneOf(s.GetSpec())
	if sp.Task == nil {
		sp.Task = &shoalv1.TaskSpec{}
	}
	return &Edit{s, sp}
}

// Request is the change, to be refused if the service was changed by another meanwhile.
func (e *Edit) Request() *shoalv1.UpdateServiceRequest {
	return &shoalv1.UpdateServiceRequest{Ref: e.Service.Id, Version: e.Service.Version, Spec: e.Spec}
}

// SetReplicas fails for a service whose nodes say how many tasks it has.
func (e *Edit) SetReplicas(n int32) error {
	if (spec.ServiceSpec{Mode: e.Spec.Mode}).Global() {
		return fmt.Errorf("%w: service %s is %s", ErrReplicas, e.Spec.Name, e.Spec.Mode)
	}
	e.Spec.Replicas = n
	return nil
}

// SetArgs sets what stands behind the image's entrypoint, or behind the program of a
// service that has no image.
func (e *Edit) SetArgs(words []string) {
	if e.Spec.Task.Container == nil && len(e.Spec.Task.Command) > 0 {
		e.Spec.Task.Command = append(e.Spec.Task.Command[:1:1], spec.Texts(words)...)
		return
	}
	e.Spec.Task.Command = spec.Texts(words)
}

// Container changes what only a service of an image has. what is named in the error of one
// that runs a program of the nodes.
func (e *Edit) Container(what string, change func(ct *spec.Container)) error {
	if e.Spec.Task.Container == nil {
		return fmt.Errorf("service %s runs a program installed on the nodes, not an image: %s needs an image", e.Spec.Name, what)
	}
	ct := api.ToContainer(e.Spec.Task.Container)
	change(&ct)
	e.Spec.Task.Container = api.Container(ct)
	return nil
}

// SetEnv sets environment variables, KEY=value.
func (e *Edit) SetEnv(env []string) { e.Spec.Task.Env = WithKeys(e.Spec.Task.Env, env) }

// AddAliases and RemoveAliases are of all networks that the service is on.
func (e *Edit) AddAliases(names []string) {
	for _, a := range e.Spec.Networks {
		a.Aliases = With(a.Aliases, names)
	}
}

// RemoveAliases undoes AddAliases.
func (e *Edit) RemoveAliases(names []string) {
	for _, a := range e.Spec.Networks {
		a.Aliases = Without(a.Aliases, names)
	}
}

// RemoveLinks removes links, NAME:ALIAS, or by their aliases alone.
func (e *Edit) RemoveLinks(links []string) {
	e.Spec.Task.Links = slices.DeleteFunc(slices.Clone(e.Spec.Task.Links), func(l string) bool {
		_, alias := spec.ParseLink(l)
		return slices.Contains(links, l) || slices.Contains(links, alias)
	})
}

// RemovePorts ends the publishing of ports: by target port, as Docker has it, by both
// numbers, or by the published one where no target has the number. A mode or an address must match too.
func (e *Edit) RemovePorts(rm []string) (err error) {
	was := proto.CloneOf(e.Service)
	was.Spec = e.Spec
	e.Spec.Ports, err = WithoutPorts(was, rm)
	return err
}

// Key is the key of KEY=value.
func Key(kv string) string { k, _, _ := strings.Cut(kv, "="); return k }

// Without are the items of in that items has not.
func Without(in, items []string) []string {
	return slices.DeleteFunc(slices.Clone(in), func(e string) bool { return slices.Contains(items, e) })
}

// With adds items at the end, each once.
func With(in, items []string) []string { return append(Without(in, items), items...) }

// WithoutKeys removes KEY=value items by key.
func WithoutKeys(in, keys []string) []string {
	return slices.DeleteFunc(slices.Clone(in), func(e string) bool { return slices.Contains(keys, Key(e)) })
}

// WithKeys adds KEY=value items, in place of those that have the same keys.
func WithKeys(in, items []string) []string {
	var keys []string
	for _, i := range items {
		keys = append(keys, Key(i))
	}
	return append(WithoutKeys(in, keys), items...)
}

// Merged is m with what add has.
func Merged(m, add map[string]string) map[string]string {
	if m == nil {
		m = map[string]string{}
	}
	maps.Copy(m, add)
	return m
}

// WithoutHosts removes lines of /etc/hosts: NAME:ADDRESS, or all of a NAME.
func WithoutHosts(in, rm []string) []string {
	return slices.DeleteFunc(slices.Clone(in), func(h string) bool {
		name, addr, err := spec.ParseExtraHost(h)
		return slices.ContainsFunc(rm, func(r string) bool {
			n, a, rerr := spec.ParseExtraHost(r)
			return h == r || err == nil && (name == r || rerr == nil && n == name && a == addr)
		})
	})
}

// WithoutBlobs removes secrets or configs, by name or ID.
func WithoutBlobs(in []*shoalv1.BlobRef, rm []string) []*shoalv1.BlobRef {
	return slices.DeleteFunc(slices.Clone(in), func(b *shoalv1.BlobRef) bool {
		return slices.Contains(rm, b.Name) || slices.Contains(rm, b.Id)
	})
}

// WithPorts adds published ports. Each replaces the port with the same published number, protocol and address.
func WithPorts(in, add []*shoalv1.Port) []*shoalv1.Port {
	out := slices.Clone(in)
	for _, p := range add {
		if i := slices.IndexFunc(in, func(o *shoalv1.Port) bool { return samePort(o, p) }); i >= 0 {
			out[i] = p
		} else {
			out = append(out, p)
		}
	}
	return out
}

// samePort reports whether clients reach two ports in the same place. Ports without a published number must be equal.
func samePort(a, b *shoalv1.Port) bool {
	if a.Published == 0 {
		return proto.Equal(a, b)
	}
	return a.Published == b.Published && a.Protocol == b.Protocol && a.Addr == b.Addr && a.Floating == b.Floating
}
