package traefik

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
)

// newClaims returns a claim for each alternative of a router's rule.
func (c *converter) newClaims(r *object) (claims []*claim) {
	rule := r.settings["rule"]
	priority, _ := strconv.Atoi(r.settings["priority"])
	matches, err := parseRule(rule, cmp.Or(r.settings["rulesyntax"], c.proxy.syntax))
	if err != nil {
		matches, priority = []match{{unknown: "rule"}}, math.MaxInt
	}
	for _, m := range matches {
		cl := newClaim(r, m, cmp.Or(priority, len(rule)))
		cl.unplaced = err != nil || strings.Contains(rule, templated)
		switch cl.uses(r); {
		case rule == "":
			cl.fail(r.label, "it has no rule, and routes have no default one")
		case err != nil:
			cl.fail(r.label+".rule", "%v", err)
		case m.unknown != "":
			cl.fail(r.label+".rule", "routes match only a host and a path, and not %s", m.unknown)
		case m.exact && m.path != "/" && strings.HasSuffix(m.path, "/"):
			cl.options.Match, cl.maybe = routeopt.Below, true
			cl.fail(r.label+".rule", "the path of a route can't end with a slash")
		case cl.route.Wildcard():
			cl.note(r.label+".rule", "%s stands for one label, and its certificate needs 'shoal route config --dns-provider'", m.host)
		}
		cl.allow(r.label+".rule", m.clients)
		claims = append(claims, cl)
	}
	return claims
}

// placed returns a router's claims at each of its entrypoints that is port 80 or 443.
func (c *converter) placed(r *object, each func(*claim, *entry)) {
	all, guessed := c.entriesOf(r)
	served := false
	for _, e := range all {
		if !e.serves(r) {
			continue
		}
		served = true
		for _, cl := range c.newClaims(r) {
			if cl.route.HTTP = e.door == plainPort; guessed && cl.route.HTTP {
				cl.idle = true
			} else if guessed && !hasTLS(r) {
				cl.note(r.label, "it names no entrypoint, so it gets HTTPS: for plain HTTP, put http:// before its route")
			}
			if e.unknown != "" {
				cl.guarded = true
				cl.failBy(Remark{c.proxy.service, e.unknown, "convert doesn't know this setting, which may refuse clients"})
			}
			each(cl, e)
		}
	}
	i := slices.IndexFunc(all, func(e *entry) bool { return e.door == otherPort })
	switch own := !r.source.foreign() && !strings.HasSuffix(r.settings["service"], "@internal"); {
	case own && !served:
		c.add(&c.Problems, Remark{r.source.name(), r.label + ".entrypoints", whyUnserved(r, all) + "; router " + r.name + " is left out"})
	case own && i >= 0 && r.settings["entrypoints"] != "":
		c.add(&c.Notes, Remark{r.source.name(), r.label + ".entrypoints", "routes have only the ports 80 and 443, and not " + all[i].name})
	}
}

func (c *converter) httpRouter(r *object) {
	c.placed(r, func(cl *claim, e *entry) {
		for _, key := range sortedKeys(r.settings) {
			cl.routerSetting(key)
		}
		if !cl.route.HTTP {
			c.tlsOptions(cl, e)
			c.challenge(cl, e)
		}
		cl.options.RejectEncoded = e.rejects
		for _, cl := range c.middlewares(cl, e) {
			switch backend := r.settings["service"]; {
			case cl.toHTTPS && cl.route.HTTP: // a route with HTTPS redirects by itself
				cl.idle, cl.guarded = true, true
			case cl.options.Redirects():
			case strings.HasSuffix(backend, "@internal"):
				if !cl.idle {
					c.add(&c.Notes, cl.remark(r.label, "it leads to Traefik itself, and gets no route"))
				}
				cl.idle, cl.guarded, cl.failed = true, true, true
			default:
				c.backend(cl, "http.services", backend)
			}
			cl.finish()
			c.claims = append(c.claims, cl)
		}
	})
	if r.source.service == nil && !strings.HasSuffix(r.settings["service"], "@internal") {
		c.add(&c.Notes, Remark{"", r.label, "only routers of labels get routes: 'shoal svc create --backend' reaches servers outside"})
	}
}

func (cl *claim) routerSetting(key string) {
	switch first, _, _ := strings.Cut(key, "."); {
	case slices.Contains([]string{"rule", "rulesyntax", "priority", "entrypoints", "middlewares", "service", "tls",
		"tls.certresolver", "tls.options"}, key), first == "observability":
	case strings.HasPrefix(key, "tls.domains"):
		cl.note(cl.router.label+".tls.domains", "Shoal orders a certificate for each host of a route")
	default:
		cl.refuse(cl.router.label+"."+key, "routes have no such setting")
	}
}

// backend gives a claim the port and the options of its service in Traefik.
func (c *converter) backend(cl *claim, kind, ref string) {
	r := cl.router
	b, own := c.find(kind, ref, r.source.provider), r.source.backends[kind]
	switch {
	case ref == "" && len(own) > 1:
		cl.refuse(r.label, "it names none of the service's %d backends", len(own))
		return
	case ref == "":
		b = append(own, &object{source: r.source, label: r.label})[0]
	}
	if b == nil || b.source.foreign() {
		cl.fail(r.label+".service", "the file doesn't define %s", cmp.Or(ref, "its service"))
		cl.service, cl.guarded = "", cl.guarded || b == nil || b.source.service == nil
		return
	}
	if cl.service = b.source.name(); b.twice {
		cl.fail(b.label, "several services define it, and a route leads to one")
	} else {
		cl.uses(b)
	}
	for _, key := range sortedKeys(b.settings) {
		c.backendSetting(cl, b, key, b.settings[key])
	}
	switch ports := b.source.service.Ports; {
	case b.settings["loadbalancer.server.port"] != "":
	case len(ports) > 0:
		cl.route.Port = slices.Min(ports)
		cl.note(b.label, "no label has the port, so it is the lowest of the file, %d: Traefik takes a lower one of the image", cl.route.Port)
	default:
		cl.note(b.label, "no label has the port, so a deploy takes the lowest that the image exposes")
	}
}

func (c *converter) backendSetting(cl *claim, b *object, key, value string) {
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
	case key == "serverstransport" && c.plainTransport(value, b.source.provider), key == "server.weight":
	case strings.HasPrefix(key, "healthcheck.") && b.source.service.Checked:
		cl.note(b.label+".loadbalancer.healthcheck", "the proxy asks no URL, and follows the service's own healthcheck")
	case strings.HasPrefix(key, "healthcheck."):
		cl.lose(b.label+".loadbalancer.healthcheck", "the proxy asks no URL: give the service a healthcheck")
	case key == "passhostheader":
		cl.lose(label, "replicas get the client's host: set another with request-header=Host:NAME")
	default:
		cl.refuse(label, "routes have no such setting")
	}
}

// plainTransport reports whether a servers transport only has what the proxy does anyway.
func (c *converter) plainTransport(ref, from string) bool {
	o := c.find("http.serverstransports", ref, from)
	return o != nil && !slices.ContainsFunc(sortedKeys(o.settings), func(key string) bool {
		return key != "insecureskipverify" && key != "maxidleconnsperhost" && !strings.HasPrefix(key, "forwardingtimeouts.")
	})
}

// streamRouter converts a router of TCP that passes TLS through. Others need a published port. They all take connections
// from the routers of HTTP at their entrypoints.
func (c *converter) streamRouter(r *object) {
	passes := isTrue(r.settings["tls.passthrough"]) && r.settings["middlewares"] == ""
	if !passes && !r.source.foreign() {
		c.add(&c.Problems, Remark{r.source.name(), r.label, "routes are for HTTP and unopened TLS: publish the port instead"})
	}
	each := func(cl *claim, _ *entry) {
		if cl.options.Passthrough, cl.priority = true, math.MaxInt; !cl.route.HTTP && cl.route.Host == routing.AnyHost && cl.hosts == nil {
			cl.priority = math.MinInt
		}
		if passes {
			c.backend(cl, "tcp.services", r.settings["service"])
		} else {
			cl.idle, cl.guarded, cl.failed = true, true, true
		}
		cl.finish()
		c.claims = append(c.claims, cl)
	}
	if passes {
		c.placed(r, each)
		return
	}
	all, guessed := c.entriesOf(r)
	for _, e := range all {
		// Without TLS it takes only what doesn't begin with TLS.
		if r.kind == "tcp.routers" && e.door != otherPort && hasTLS(r) == (e.door == securePort) && (hasTLS(r) || !guessed) {
			for _, cl := range c.newClaims(r) {
				cl.route.HTTP = e.door == plainPort
				each(cl, e)
			}
		}
	}
}
