package stack

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// check has the managers try the plan on a copy of their state. It fails if they would refuse a
// change. An import skips such changes instead.
func (p *Plan) check(ctx context.Context, now cluster) error {
	refused, err := p.try(ctx, now)
	if access.IsRefusal(err) {
		return err
	}
	switch connect.CodeOf(err) {
	case connect.CodeFailedPrecondition, connect.CodePermissionDenied, connect.CodeResourceExhausted:
		p.Warnings = append(p.Warnings, "the managers can't check the whole plan in advance, so they may still refuse a part of it: "+client.Message(err))
		refused, err = p.clashes(now), nil
	}
	if err != nil {
		return err
	}
	if len(refused) > 0 && (len(p.pruned) > 0 && p.first == nil && p.pruneFirst(ctx, now) || p.shrinkFirst(ctx, now)) {
		return nil
	}
	var errs []error
	for i, ch := range p.Changes {
		err, v := refused[object{ch.Kind, ch.Name}], p.services[ch.Name]
		switch {
		case err == nil:
		case p.settings.Import:
			p.Changes[i].Action, p.Changes[i].Fields = Skip, []string{strings.TrimPrefix(err.Error(), ch.Kind+" "+ch.Name+": ")}
			if ch.Kind == "service" {
				v.updated = false
			}
		case ch.Kind == "network" && connect.CodeOf(err) == connect.CodePermissionDenied && p.abandoned(now) != "":
			errs = append(errs, fmt.Errorf("%w; network %s counts for a quota until it is removed: to replace it, run %s, and deploy again",
				err, p.abandoned(now), advice.RemoveStack.For(p.objects.Stack)))
		case ch.Kind == "service" && v != nil && v.file != nil:
			errs = append(errs, v.file.located(err))
		case !slices.ContainsFunc(errs, func(said error) bool { return said.Error() == err.Error() }):
			errs = append(errs, err)
		}
	}
	return joined(errs...)
}

// abandoned returns the name of a network of the stack that the files no longer have, or "".
func (p *Plan) abandoned(now cluster) string {
	wanted, _ := p.byObject()
	for _, name := range slices.Sorted(maps.Keys(now.networks)) {
		if _, ok := wanted[name]; !ok && now.networks[name].GetLabels()[LabelStack] == p.objects.Stack {
			return name
		}
	}
	return ""
}

// try returns the changes that the managers would refuse, and sets ReplacesTasks.
func (p *Plan) try(ctx context.Context, now cluster) (map[object]error, error) {
	steps, of, err := p.steps(now)
	if err != nil || len(steps) == 0 {
		return nil, err
	}
	resp, err := p.c.Control.CheckChanges(ctx, &shoalv1.CheckChangesRequest{Changes: steps})
	if err != nil {
		return nil, err
	}
	refused := map[object]error{}
	for i, r := range resp.Results[:min(len(resp.Results), len(of))] {
		ch, code := &p.Changes[of[i]], connect.Code(r.Code)
		ch.ReplacesTasks = ch.ReplacesTasks || r.ReplacesTasks
		for _, w := range r.Warnings {
			if w = ch.Kind + " " + ch.Name + ": " + w; !slices.Contains(p.Warnings, w) {
				p.Warnings = append(p.Warnings, w)
			}
		}
		if code == 0 || ch.Kind == "service" && !p.settings.Import && p.services[ch.Name].usesAny(refused) {
			continue
		}
		refused[object{ch.Kind, ch.Name}] = &reworded{r.Error, connect.NewError(code, errors.New(r.Error))}
	}
	return refused, nil
}

// usesAny reports whether a service uses a refused network, secret or config. Its own refusal then says nothing new.
func (v *servicePlan) usesAny(refused map[object]error) bool {
	if v == nil {
		return false
	}
	uses := func(kind spec.BlobKind, refs []spec.BlobRef) bool {
		return slices.ContainsFunc(refs, func(r spec.BlobRef) bool { return refused[object{string(kind), r.Name}] != nil })
	}
	return uses(spec.KindSecret, v.want.Task.Secrets) || uses(spec.KindConfig, v.want.Task.Configs) ||
		slices.ContainsFunc(v.want.Networks, func(a spec.NetworkAttachment) bool { return refused[object{"network", a.Network}] != nil })
}

// steps returns the requests that carry the plan out, and the index in Changes of each.
func (p *Plan) steps(now cluster) (steps []*shoalv1.Change, of []int, err error) {
	networks, blobs := p.byObject()
	holding := maps.Clone(now.services) // services that still have their old ports
	for i, ch := range p.Changes {
		add := func(step *shoalv1.Change) { steps, of = append(steps, step), append(of, i) }
		key := object{ch.Kind, ch.Name}
		switch {
		case ch.Action == Keep || ch.Action == Skip || ch.Kind == "node" || ch.Kind == "network" && ch.Action == Update:
		case ch.Kind == "network":
			req, err := p.networkRequest(networks[ch.Name])
			if err != nil {
				return nil, nil, err
			}
			add(&shoalv1.Change{CreateNetwork: req})
		case ch.Kind != "service":
			b := blobs[key].message()
			if !p.isCertificate(b) || p.objects.former != nil {
				b.Data = []byte{0} // the real data were validated, and would make the request too large
			}
			if ch.Action == Create {
				add(&shoalv1.Change{CreateBlob: b})
			} else if v := p.versions[key]; v != nil {
				b.Id = v.Id
				add(&shoalv1.Change{ReplaceBlob: b})
			}
		case ch.Action == Remove:
			delete(holding, ch.Name)
			add(&shoalv1.Change{RemoveService: p.pruned[ch.Name].Id})
		case p.services[ch.Name].updated:
			v := p.services[ch.Name]
			for _, name := range holders(v.takes) {
				if s := withoutPorts(holding[name], v.takes); s != nil {
					if p.level >= levels.V1_2 && movesRoutes(v.takes) {
						add(&shoalv1.Change{UpdateService: redirecting(holding[name], v.takes)})
					}
					add(&shoalv1.Change{UpdateService: s.Spec})
					holding[name] = s
				}
			}
			delete(holding, ch.Name)
			sp := p.sparing(v.want, now)
			sp.Docker = "" // it says nothing to the managers, and doubles the size
			if v.is == nil {
				add(&shoalv1.Change{CreateService: sp})
			} else if p.level >= levels.V1_2 {
				add(&shoalv1.Change{Request: v.request(v.name, sp, v.is)})
			} else {
				add(&shoalv1.Change{UpdateService: sp, Canary: v.canary()})
			}
		}
	}
	return steps, of, nil
}

func (p *Plan) byObject() (map[string]networkRequest, map[object]Blob) {
	blobs := map[object]Blob{}
	for _, b := range p.objects.Blobs {
		blobs[object{string(b.Kind), b.Name}] = b
	}
	return byName(p.objects.Networks, func(n networkRequest) string { return n.Name }), blobs
}

// clashes returns the services whose published ports are taken. That is the most common refusal,
// and the only one that is checked if the managers refuse to try a plan.
func (p *Plan) clashes(now cluster) map[object]error {
	held, refused := now.published(), map[object]error{}
	for number, list := range held {
		held[number] = slices.DeleteFunc(list, p.givesUp)
	}
	for _, v := range p.order {
		if !v.updated {
			continue
		}
		for _, port := range v.want.Ports {
			for _, h := range held[port.Published] {
				if h.service != v.name && port.Clashes(h.port) && (port.Mode != spec.PortHost || h.port.Mode != spec.PortHost) {
					refused[object{"service", v.name}] = fmt.Errorf("service %s: port %d/%s is published by service %s: choose another",
						v.name, port.Published, port.Protocol, h.service)
				}
			}
			held[port.Published] = append(held[port.Published], holding{v.name, port, port})
		}
	}
	return refused
}
