package rights

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/internal/state"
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
		for i := range r.RoutesFrom {
			if err == nil {
				_, err = s.changeable(&r.RoutesFrom[i])
			}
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
	return all(s.specErrors(sp, old))
}

func (s *Scope) specErrors(sp *shoalv1.ServiceSpec, old spec.Service) []error {
	if field := access.ForAdmins(sp.ProtoReflect()); field != "" {
		return []error{access.Refusal("user %s may not set the field %s: it needs the role admin", s.user.Name, field)}
	}
	errs := s.task(sp.GetTask(), cmp.Or(sp.Name, old.Spec.Name), len(sp.Attach) > 0)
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
	for _, v := range sp.GetVolumes() {
		errs = append(errs, s.volumeSettings(v, cmp.Or(sp.GetName(), old.Spec.Name), old.Spec))
	}
	if sp.Egress != "" {
		errs = append(errs, s.needs(spec.GrantAddress, sp.Egress, "use the floating address %s", sp.Egress))
	}
	return append(errs, s.routes(sp.Routes, old)...)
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
	return access.Refusal("%s", strings.Join(printable.Lines(texts), "\n"))
}

// firstFreePort is the lowest port at which a node's own servers aren't expected.
const firstFreePort = 1024

func (s *Scope) port(p *shoalv1.Port) (err error) {
	if n := p.Published; n != 0 && n < firstFreePort && n != spec.HTTPPort && n != spec.HTTPSPort {
		err = s.needs(spec.GrantPort, strconv.Itoa(int(n)), "publish port %d, which is below %d", n, firstFreePort)
	} else if p.Protocol == spec.UDP && s.ofWireGuard(int(n)) {
		err = s.needs(spec.GrantPort, strconv.Itoa(int(n)), "publish port %d/udp, which encrypted networks need", n)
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

// ofWireGuard reports whether a node uses a UDP port for encrypted networks, or will by default.
func (s *Scope) ofWireGuard(port int) bool {
	from := func(first int) bool { return port >= first && port < first+spec.MaxEncryptionKeys }
	return from(spec.DefaultEncryptionPort) || len(s.st.NodesWhere(func(n *spec.Node) bool {
		return slices.ContainsFunc(n.EncryptionKeys, func(k spec.EncryptionKey) bool {
			return from(k.Port - int(k.Generation%spec.MaxEncryptionKeys))
		})
	})) > 0
}

// routes refuses hosts that another stack has, whatever the path: paths of one host share their cookies. The
// routes of the user's guests don't count.
func (s *Scope) routes(routes []*shoalv1.Route, old spec.Service) (errs []error) {
	if len(routes) == 0 {
		return nil
	}
	had := map[string]bool{}
	for _, r := range old.Spec.Routes {
		had[r.Name()] = true
	}
	wildcardOf := func(host string) string { _, domain, _ := strings.Cut(host, "."); return "*." + domain }
	own := map[string]bool{}
	for v := range s.st.EachService() {
		for _, r := range v.Spec.Routes {
			if s.owns(v.Spec.Labels) {
				own[r.Host], own[wildcardOf(r.Host)+" below"] = true, true
			}
		}
	}
	hosts, below := map[string]string{}, map[string]string{} // services by host, and by the wildcard above a host
	asked := map[string]string{}                             // services by the host of their auth service, whose routes decide who gets in
	for v := range s.st.EachService() {
		for _, r := range v.Spec.Routes {
			shares := own[r.Host] || own[wildcardOf(r.Host)] || own[r.Host+" below"]
			if !s.owns(v.Spec.Labels) && (!shares || !s.isGuest(spec.StackOf(v.Spec.Labels), spec.GrantRoute, r.Host)) {
				hosts[r.Host], below[wildcardOf(r.Host)] = v.Spec.Name, v.Spec.Name
			}
			if host, _ := routing.Options(r).AuthRoute(); host != "" && !s.owns(v.Spec.Labels) && !own[host] {
				asked[host] = v.Spec.Name
			}
		}
	}
	wanted := make([]spec.Route, len(routes))
	for i, in := range routes {
		var err error
		if wanted[i], err = api.ToRoute(in).Canonical(); err != nil {
			return []error{fmt.Errorf("%w: route %s: %w", state.ErrInvalid, in.Host, err)}
		}
		own[wanted[i].Host] = true
	}
	for _, r := range wanted {
		if other := cmp.Or(hosts[r.Host], hosts[wildcardOf(r.Host)], below[r.Host], asked[r.Host]); other != "" && !had[r.Name()] {
			errs = append(errs, s.needs(spec.GrantRoute, r.Host, "route %s, which service %s has", r.Host, other))
		}
		errs = append(errs, s.routeOptions(r, had[r.Name()], func(host string) bool { return own[host] && hosts[host] == "" })...)
	}
	return errs
}

// routeOptions checks what a route uses beside its host. owns tells the hosts that only the user's stacks have.
func (s *Scope) routeOptions(r spec.Route, had bool, owns func(host string) bool) (errs []error) {
	o := routing.Options(r)
	for _, name := range r.Secrets() {
		errs = append(errs, s.blob(spec.KindSecret, &shoalv1.BlobRef{Name: name}))
	}
	for _, name := range o.Addresses {
		errs = append(errs, s.needs(spec.GrantAddress, name, "bind a route to the floating address %s", name))
	}
	if host, _ := o.AuthRoute(); host != "" && !owns(host) {
		errs = append(errs, s.needs(spec.GrantAuth, host, "ask the auth service at %s, which its stacks don't have", host))
	}
	issuer := s.st.ProxySettings().Issuer
	switch ordered := r.HasCertificate() && r.Secret == "" && r.Issuer == ""; {
	case r.Host == routing.AnyHost:
		errs = append(errs, s.needs(spec.GrantRoute, r.Host, "route all hosts that have no route"))
	case r.Challenge == spec.ChallengeDNS, ordered && r.Wildcard() && issuer.DNSProvider != "" && !had:
		errs = append(errs, s.needs(spec.GrantRoute, r.Host, "have the DNS provider vouch for %s", r.Host))
	}
	return errs
}
