package traefik

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/feature/routes/routeopt"
	"github.com/shoalnet/shoal/internal/feature/routes/routing"
	"github.com/shoalnet/shoal/spec"
)

// claim is one host and path of a router, and the route that it becomes.
type claim struct {
	router   *object
	service  string
	priority int
	route    spec.Route
	options  routeopt.Options
	logins   map[string]string
	files    map[string]string
	auth     struct {
		service string
		route   spec.Route
	}

	plainOnly bool // its router has only entrypoints without TLS
	toHTTPS   bool // it redirects to HTTPS
	guarded   bool // it may refuse clients, or keep them from a path
	failed    bool // it has no route
	covered   bool // another claim's route stands for it
	unplaced  bool // its hosts and paths are unknown

	problems, notes []Remark
}

func (cl *claim) remark(label, format string, args ...any) Remark {
	return Remark{cl.router.owner.Name, label, fmt.Sprintf(format, args...)}
}

// fail leaves the claim's route out.
func (cl *claim) fail(label, format string, args ...any) {
	r := cl.remark(label, format, args...)
	r.Text += "; router " + cl.router.name + " is left out"
	cl.failed, cl.problems = true, append(cl.problems, r)
}

// lose names a setting that the route lacks, and that protects nothing.
func (cl *claim) lose(label, format string, args ...any) {
	cl.problems = append(cl.problems, cl.remark(label, format, args...))
}

func (cl *claim) note(label, format string, args ...any) {
	cl.notes = append(cl.notes, cl.remark(label, format, args...))
}

// Entrypoints are known by their usual names. Another one may be a port that only some clients reach.
var (
	plainEntry  = regexp.MustCompile(`^(web|http|(web|http)?[-_]?insecured?|(web|http)[-_]?80)$`)
	secureEntry = regexp.MustCompile(`^(https|(web|http)?[-_]?(secured?|ssl|tls)|(web|https)[-_]?443)$`)
)

// newClaims returns a claim for each alternative of a router's rule.
func (c *converter) newClaims(r *object) (claims []*claim) {
	rule := r.settings["rule"]
	matches, err := parseRule(rule)
	if err != nil {
		matches = []match{{}}
	}
	for _, m := range matches {
		cl := &claim{router: r, service: r.owner.Name, priority: len(rule), unplaced: err != nil,
			logins: map[string]string{}, files: map[string]string{}}
		if p, _ := strconv.Atoi(r.settings["priority"]); p != 0 {
			cl.priority = p
		}
		cl.route.Host = cmp.Or(m.host, routing.AnyHost)
		cl.route.Path, cl.options.Match = m.place()
		switch {
		case r.twice:
			cl.fail(r.label, "two services define it differently")
		case rule == "":
			cl.fail(r.label, "it has no rule, and routes have no default one")
		case err != nil:
			cl.fail(r.label+".rule", "%v", err)
		case m.unknown != "":
			cl.fail(r.label+".rule", "routes match only a host and a path, and not %s", m.unknown)
		case m.exact && m.path != "/" && strings.HasSuffix(m.path, "/"):
			cl.fail(r.label+".rule", "the path of a route can't end with a slash")
		}
		cl.allow(r.label+".rule", m.clients)
		c.entrypoints(cl)
		claims = append(claims, cl)
	}
	return claims
}

// entrypoints decides whether a claim has TLS.
func (c *converter) entrypoints(cl *claim) {
	r := cl.router
	secure := false
	for key, value := range r.settings {
		secure = secure || strings.HasPrefix(key, "tls.") || key == "tls" && (isTrue(value) || !isBool(value))
	}
	names := list(strings.ToLower(r.settings["entrypoints"]))
	cl.plainOnly = len(names) > 0 && !secure
	for _, name := range names {
		switch withTLS, given := c.Entrypoints[name]; {
		case withTLS || !given && secureEntry.MatchString(name):
			secure, cl.plainOnly = true, false
		case !given && !plainEntry.MatchString(name):
			cl.fail(r.label+".entrypoints", "entrypoint %s may be a port that not all clients reach: if it is 80 or 443, "+
				"say so with --entrypoint %[1]s=http or %[1]s=https", name)
		}
	}
	cl.route.HTTP = !secure
}

func (c *converter) httpRouter(r *object) {
	for _, cl := range c.newClaims(r) {
		for _, key := range slices.Sorted(maps.Keys(r.settings)) {
			c.routerSetting(cl, key, r.settings[key])
		}
		more := c.middlewares(cl)
		if cl.toHTTPS && !cl.plainOnly {
			cl.route.HTTP = false
		}
		switch backend := r.settings["service"]; {
		case cl.toHTTPS && cl.plainOnly:
			continue // a route with HTTPS redirects by itself
		case cl.options.Redirects():
		case strings.HasSuffix(backend, "@internal"):
			add(&c.Notes, cl.remark(r.label, "it leads to Traefik itself, and gets no route"))
			continue
		default:
			c.backend(cl, "http.services", backend)
		}
		for _, o := range append(more, cl) {
			o.service = cl.service
			c.finish(o)
		}
	}
}

func (c *converter) routerSetting(cl *claim, key, value string) {
	label := cl.router.label + "." + key
	switch first, _, _ := strings.Cut(key, "."); {
	case slices.Contains([]string{"rule", "rulesyntax", "priority", "entrypoints", "middlewares", "service", "tls",
		"tls.certresolver", "tls.passthrough"}, key), first == "observability":
	case strings.HasPrefix(key, "tls.domains"):
		cl.note(cl.router.label+".tls.domains", "Shoal orders a certificate for each host of a route")
	case key == "tls.options":
		o := c.find("tls.options", value)
		switch {
		case o == nil && strings.HasPrefix(value+"@", "default@"):
		case o == nil:
			cl.guarded = true
			cl.fail(label, "%s may ask clients for a certificate: give the file that defines it with --with", value)
		case slices.ContainsFunc(slices.Collect(maps.Keys(o.settings)), func(k string) bool { return strings.HasPrefix(k, "clientauth") }):
			cl.guarded = true
			cl.fail(label, "routes can't ask clients for a certificate")
		case o.settings["minversion"] == "VersionTLS13":
			cl.guarded, cl.options.MinTLS = true, routeopt.TLS13
		default:
			cl.note(label, "the proxy has TLS 1.2 and 1.3 with Go's ciphers")
		}
	default:
		cl.guarded = true
		cl.fail(label, "routes have no such setting")
	}
}

// backend gives a claim the port and the options of its service in Traefik.
func (c *converter) backend(cl *claim, kind, ref string) {
	r := cl.router
	b := c.find(kind, ref)
	if ref == "" {
		own := slices.DeleteFunc(c.all(kind), func(o *object) bool { return o.owner != r.owner })
		if len(own) > 1 {
			cl.fail(r.label, "it names none of the service's %d backends", len(own))
			return
		}
		b = append(own, &object{owner: r.owner, label: r.label})[0]
	}
	if b == nil || strings.HasSuffix(ref, "@file") {
		cl.fail(r.label+".service", "the file doesn't define %s", ref)
		return
	}
	if cl.service = b.owner.Name; b.twice {
		cl.fail(b.label, "several services define it, and a route leads to one")
	}
	for _, key := range slices.Sorted(maps.Keys(b.settings)) {
		cl.backendSetting(b, key, b.settings[key])
	}
	switch {
	case cl.route.Port != 0 || b.settings["loadbalancer.server.port"] != "":
	case len(b.owner.Ports) > 0:
		cl.route.Port = slices.Min(b.owner.Ports)
	default:
		cl.fail(b.label, "no label has the port: add loadbalancer.server.port")
	}
}

func (cl *claim) backendSetting(b *object, key, value string) {
	label, o := b.label+"."+key, &cl.options
	switch key = strings.TrimPrefix(key, "loadbalancer."); {
	case key == "server.port":
		port, err := strconv.ParseUint(value, 10, 16)
		if cl.route.Port = uint16(port); err != nil || port == 0 {
			cl.fail(label, "%s is no port: if it is a variable, set that", value)
		}
	case key == "server.scheme" && value == "http", key == "passhostheader" && isTrue(value),
		strings.HasPrefix(key, "responseforwarding"), key == "sticky" && !isTrue(value), key == "sticky.cookie" && !isTrue(value):
	case key == "server.scheme":
		if o.Scheme = value; value == routeopt.HTTPS {
			cl.note(label, "the proxy doesn't check the replicas' certificates: it reaches them by their tasks")
		}
	case key == "sticky.cookie.name":
		o.Sticky = value
	case slices.Contains([]string{"sticky", "sticky.cookie", "sticky.cookie.secure", "sticky.cookie.httponly"}, key),
		key == "sticky.cookie.samesite" && value == "lax":
		o.Sticky = cmp.Or(o.Sticky, routeopt.DefaultCookie)
	case strings.HasPrefix(key, "sticky."):
		o.Sticky = cmp.Or(o.Sticky, routeopt.DefaultCookie)
		cl.lose(label, "the sticky cookie lasts for the session, with SameSite=Lax")
	case key == "proxyprotocol.version" && value == "2":
		o.ProxyProtocol = true
	case strings.HasPrefix(key, "healthcheck."):
		cl.lose(b.label+".loadbalancer.healthcheck", "the proxy asks no URL: give the service a healthcheck")
	case key == "passhostheader":
		cl.lose(label, "replicas get the client's host: set another with request-header=Host:NAME")
	default:
		cl.guarded = true
		cl.fail(label, "routes have no such setting")
	}
}

// streamRouter converts a router of TCP that passes TLS through. Others need a published port.
func (c *converter) streamRouter(r *object) {
	if !isTrue(r.settings["tls.passthrough"]) || r.settings["middlewares"] != "" {
		add(&c.Problems, Remark{r.owner.Name, r.label, "routes are for HTTP and unopened TLS: publish the port instead"})
		return
	}
	for _, cl := range c.newClaims(r) {
		cl.options.Passthrough = true
		c.backend(cl, "tcp.services", r.settings["service"])
		c.finish(cl)
	}
}

// finish checks a claim's route as the managers will.
func (c *converter) finish(cl *claim) {
	if o := &cl.options; o.Redirects() { // the others only concern replicas
		o.StripPrefix, o.AddPrefix, o.RequestHeaders, o.Compress, o.CORS = "", "", nil, false, nil
	}
	cl.route.Options = cl.options.String()
	if r, err := cl.route.Canonical(); err == nil {
		cl.route = r
	} else if !cl.failed {
		cl.fail(cl.router.label, "%v", err)
	}
	c.claims = append(c.claims, cl)
}
