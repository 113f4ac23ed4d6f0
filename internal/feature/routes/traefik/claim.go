package traefik

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// claim is one host and path of a router at one entrypoint, and the route that it becomes.
type claim struct {
	router   *object
	priority int
	rank     int            // among the claims of its router: a middleware takes some paths from a claim with a lower one
	hosts    *regexp.Regexp // that Traefik matches instead of the route's host; nil: none
	maybe    bool           // it doesn't match all requests for its hosts and paths
	unplaced bool           // its hosts and paths are unknown

	service string
	route   spec.Route
	options routeopt.Options
	effect  string // what its requests get; empty: that isn't known
	root    *claim // that its option app-root stands for
	logins  map[string]string
	files   map[string]string
	auth    struct {
		service string
		route   spec.Route
	}

	endsTLS bool    // it is of a router of HTTP with TLS
	tls     *object // its TLS options; nil: none

	toHTTPS bool // it redirects to HTTPS
	guarded bool // it may refuse clients, or keep them from a path
	failed  bool // it lacks the route that it needs
	idle    bool // it needs no route, and only takes requests from others

	problems, notes []Remark
}

func newClaim(r *object, m match, priority int) *claim {
	cl := &claim{router: r, service: r.source.name(), priority: priority, hosts: m.hosts, maybe: m.unknown != "" && !m.certain || m.clients != nil,
		idle: r.source.foreign(), logins: map[string]string{}, files: map[string]string{}}
	cl.route.Host = cmp.Or(m.host, routing.AnyHost)
	cl.route.Path, cl.options.Match = m.place()
	return cl
}

// part returns a claim for some of a claim's paths.
func (cl *claim) part(m match, rank int) *claim {
	out, o := new(*cl), cl.options
	out.rank, out.guarded, out.problems, out.notes = rank, true, slices.Clone(cl.problems), slices.Clone(cl.notes)
	out.logins, out.files = maps.Clone(cl.logins), maps.Clone(cl.files)
	o.RequestHeaders, o.ResponseHeaders, o.CORS = slices.Clone(o.RequestHeaders), slices.Clone(o.ResponseHeaders), slices.Clone(o.CORS)
	out.route.Path, o.Match = m.place()
	out.options = o
	return out
}

func (cl *claim) live() bool { return !cl.failed && !cl.idle }

// answered reports whether no further middleware gets its requests.
func (cl *claim) answered() bool { return cl.options.Redirects() || cl.toHTTPS && cl.route.HTTP }

func (cl *claim) remark(label, format string, args ...any) Remark {
	return Remark{cl.router.source.name(), label, fmt.Sprintf(format, args...)}
}

// fail leaves the claim's route out.
func (cl *claim) fail(label, format string, args ...any) {
	cl.failBy(cl.remark(label, format, args...))
}

func (cl *claim) failBy(r Remark) {
	r.Text += "; router " + cl.router.name + " is left out"
	cl.failed, cl.problems = true, append(cl.problems, r)
}

// refuse is fail for a setting that may keep clients away.
func (cl *claim) refuse(label, format string, args ...any) {
	cl.guarded = true
	cl.fail(label, format, args...)
}

// uses leaves the route out if an object that it needs has a fault.
func (cl *claim) uses(o *object) {
	if fault := o.fault(); fault.Text != "" {
		cl.guarded = true
		cl.failBy(fault)
	}
}

// lose names a setting that the route lacks, and that protects nothing.
func (cl *claim) lose(label, format string, args ...any) {
	cl.problems = append(cl.problems, cl.remark(label, format, args...))
}

func (cl *claim) note(label, format string, args ...any) {
	cl.notes = append(cl.notes, cl.remark(label, format, args...))
}

// finish makes the claim's route, and checks it as the managers will.
func (cl *claim) finish() {
	o := &cl.options
	if o.Redirects() { // the others concern replicas, and a redirect shows nothing of these
		*o = routeopt.Options{Match: o.Match, Allow: o.Allow, MinTLS: o.MinTLS, Rate: o.Rate, Burst: o.Burst, Redirect: o.Redirect,
			RedirectTo: o.RedirectTo, RedirectStatus: o.RedirectStatus, ResponseHeaders: o.ResponseHeaders, ClientCAs: o.ClientCAs}
		cl.logins, cl.files, cl.auth.service = nil, nil, ""
	}
	cl.route.Options = o.String()
	if r, err := cl.route.Canonical(); err == nil {
		cl.route = r
	} else if !cl.failed {
		cl.fail(cl.router.label, "%v", err)
	}
	if anywhere := *o; !cl.failed && (!cl.toHTTPS || !cl.route.HTTP) && cl.effect == "" {
		if anywhere.Match = ""; o.Redirect != "" {
			cl.effect = cl.route.Path
		}
		cl.effect += fmt.Sprint(" ", cl.service, " ", cl.route.Port, " ", anywhere)
	}
}
