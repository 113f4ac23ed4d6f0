package rights

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/access"
	"github.com/shoalnet/shoal/spec"
)

func (s *Scope) createService(sp *shoalv1.ServiceSpec) (err error) {
	if sp == nil {
		return s.unclassified()
	}
	if sp.Labels, err = s.claim("service", sp.Name, sp.Labels, spec.LabelStack); err != nil {
		return err
	}
	return s.serviceSpec(sp, spec.Service{})
}

// updateService checks the whole spec that the service would have, also what an admin has put there: a new image or
// command would get all that.
func (s *Scope) updateService(r *shoalv1.UpdateServiceRequest) error {
	v, err := s.ownService(&r.Ref)
	switch {
	case err != nil:
	case r.Spec != nil:
		if r.Spec.Labels, err = s.keep(v.Spec.Labels, r.Spec.Labels); err == nil {
			err = s.serviceSpec(r.Spec, v)
		}
	case r.Rollback && !v.Canary.Active() && v.Previous != nil:
		err = s.serviceSpec(api.ServiceSpec(*v.Previous), v)
	case (r.Promote || r.Canary != nil) && v.Canary.Active():
		err = s.serviceSpec(api.ServiceSpec(*v.Canary.Spec), v)
	}
	return err
}

// serviceSpec checks a spec of a service that is as old now. It names all that isn't allowed.
func (s *Scope) serviceSpec(sp *shoalv1.ServiceSpec, old spec.Service) error {
	if field := access.ForAdmins(sp.ProtoReflect()); field != "" {
		return access.Refusal("user %s may not set the field %s: it needs the role admin", s.user.Name, field)
	}
	errs := s.task(sp.GetTask(), sp.Name, len(sp.Attach) > 0)
	if len(sp.Attach) > 0 {
		errs = append(errs, s.needs(spec.GrantAttach, "", "select attached containers"))
	}
	networks := sp.Networks
	if len(networks) == 0 {
		networks = []*shoalv1.NetworkAttachment{{Network: spec.DefaultNetwork}}
	}
	for _, a := range networks {
		errs = append(errs, s.attach(a, sp.GetTask().GetHostname(), old))
	}
	for _, p := range sp.Ports {
		errs = append(errs, s.port(p))
	}
	if sp.Egress != "" {
		errs = append(errs, s.needs(spec.GrantAddress, sp.Egress, "use the floating address %s", sp.Egress))
	}
	return all(append(errs, s.routes(sp.Routes, old)...))
}

// all returns the first error that is no refusal, or else the first few refusals as one.
func all(errs []error) error {
	const most = 10
	var texts []string
	for _, err := range errs {
		refusal, ok := errors.AsType[*connect.Error](err)
		switch {
		case ok && len(texts) < most && !slices.Contains(texts, refusal.Message()):
			texts = append(texts, refusal.Message())
		case !ok && err != nil:
			return err
		}
	}
	if len(texts) == 0 {
		return nil
	}
	return access.Refusal("%s", strings.Join(texts, "\n"))
}

// attach checks a network of a service, and the names that the service gets there.
func (s *Scope) attach(a *shoalv1.NetworkAttachment, hostname string, old spec.Service) error {
	n, err := s.st.Network(a.Network)
	if err != nil {
		return err
	}
	a.Network = n.ID
	if err := s.mayUse(spec.GrantNetwork, n.Name, n.Labels); err != nil {
		return err
	}
	names := slices.DeleteFunc(slices.Clone(a.Aliases), func(x string) bool { return slices.Contains(old.AliasesOn(n.ID), x) })
	if hostname != "" && (hostname != old.Spec.Task.Hostname || !old.On(n.ID)) {
		names = append(names, hostname)
	}
	if len(names) == 0 || !n.Wired() {
		return nil
	}
	taken, shared := s.namesSeenOn(n.ID)
	for _, name := range names {
		plain, low, why := plainFields.ReplaceAllString(name, "x"), strings.ToLower(name), ""
		switch stack := s.stackByName(name); {
		case stack != "" && !s.user.Deploys(stack):
			why = "belongs to stack " + stack
		case taken[low] != "":
			why = "others there use for " + taken[low]
		case (shared || !s.owns(n.Labels)) && strings.ContainsAny(plain, ".{"):
			why = "could hide a host from others there"
		default:
			continue
		}
		err = cmp.Or(err, s.needs(spec.GrantName, low, "have the name %s on network %s, which %s", name, n.Name, why))
	}
	return err
}

// plainFields matches the actions of templates whose results a user can't choose.
var plainFields = regexp.MustCompile(`\{\{\s*\.(Service\.(ID|Name)|Node\.(ID|Hostname)|Task\.(ID|Name|Slot))\s*\}\}`)

// namesSeenOn returns the names that the members of a network resolve, as far as both belong to others: also the
// names on their other networks. It says whose each name is. shared is false if the network has no such members.
func (s *Scope) namesSeenOn(network string) (names map[string]string, shared bool) {
	type member struct {
		who   string
		names map[string][]string // by network
	}
	var members []member
	for v := range s.st.EachService() {
		if m := (member{"service " + v.Spec.Name, map[string][]string{}}); !s.owns(v.Spec.Labels) {
			for _, a := range v.Spec.Networks {
				m.names[a.Network] = append([]string{v.Spec.Name}, a.Aliases...)
			}
			members = append(members, m)
		}
	}
	for t := range s.st.EachSingleTask() {
		m := member{"task " + t.Name, map[string][]string{}}
		for _, a := range t.Attachments {
			m.names[a.Network] = append([]string{t.Name}, a.Aliases...)
		}
		members = append(members, m)
	}
	seen := map[string]bool{}
	for _, m := range members {
		for other := range m.names {
			seen[other] = seen[other] || m.names[network] != nil
		}
	}
	names = map[string]string{}
	for _, m := range members {
		for on, list := range m.names {
			for _, name := range list {
				if seen[on] {
					names[strings.ToLower(name)] = m.who
				}
			}
		}
	}
	return names, seen[network]
}

// firstFreePort is the lowest port at which a node's own servers aren't expected.
const firstFreePort = 1024

func (s *Scope) port(p *shoalv1.Port) (err error) {
	if n := p.Published; n != 0 && n < firstFreePort && n != spec.HTTPPort && n != spec.HTTPSPort {
		err = s.needs(spec.GrantPort, strconv.Itoa(int(n)), "publish port %d, which is below %d", n, firstFreePort)
	}
	at := p.Floating
	if a, _ := netip.ParseAddr(p.Addr); at == "" && !a.IsUnspecified() {
		at = p.Addr
	}
	if at != "" {
		err = cmp.Or(err, s.needs(spec.GrantAddress, at, "publish a port at the address %s", at))
	}
	return err
}

// routes refuses hosts that another stack has, whatever the path: paths of one host share their cookies.
func (s *Scope) routes(routes []*shoalv1.Route, old spec.Service) (errs []error) {
	if len(routes) == 0 {
		return nil
	}
	had := map[string]bool{}
	for _, r := range old.Spec.Routes {
		had[r.Name()] = true
	}
	wildcardOf := func(host string) string { _, domain, _ := strings.Cut(host, "."); return "*." + domain }
	hosts, below := map[string]string{}, map[string]string{} // services by host, and by the wildcard above a host
	for v := range s.st.EachService() {
		if !s.owns(v.Spec.Labels) {
			for _, r := range v.Spec.Routes {
				hosts[r.Host], below[wildcardOf(r.Host)] = v.Spec.Name, v.Spec.Name
			}
		}
	}
	for _, in := range routes {
		r, err := spec.Route{Host: in.Host, Path: in.Path}.Canonical()
		if err != nil {
			return []error{fmt.Errorf("%w: route %s: %w", state.ErrInvalid, in.Host, err)}
		}
		if other := cmp.Or(hosts[r.Host], hosts[wildcardOf(r.Host)], below[r.Host]); other != "" && !had[r.Name()] {
			errs = append(errs, s.needs(spec.GrantRoute, r.Host, "route %s, which service %s has", r.Host, other))
		}
		if in.Secret != "" {
			errs = append(errs, s.blob(spec.KindSecret, &shoalv1.BlobRef{Name: in.Secret}))
		}
	}
	return errs
}
