package traefik

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"net/textproto"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/spec"
)

// maxMiddlewares limits those of one router, with those of its chains. A chain may contain itself.
const maxMiddlewares = 100

// middleware is the settings of one, without its kind.
type middleware struct {
	label, name string
	settings    map[string]string
	rank        int // of the claims that it makes: an earlier middleware has a higher one
}

// take returns a setting, and counts it as expressed.
func (m middleware) take(key string) string {
	value := m.settings[key]
	delete(m.settings, key)
	return value
}

// reference is the name of a middleware, and the provider of what names it.
type reference struct{ name, from string }

func references(names []string, from string) (out []reference) {
	for _, name := range names {
		out = append(out, reference{name, from})
	}
	return out
}

// middlewares applies those of an entrypoint, and those of a claim's router. It returns the claim, after further ones for the
// paths that get something else.
func (c *converter) middlewares(cl *claim, e *entry) []*claim {
	r, all := cl.router, []*claim{cl}
	queue := references(slices.Concat(e.middlewares, list(r.settings["middlewares"])), r.source.provider)
	for n := 0; len(queue) > 0 && n <= maxMiddlewares; n++ {
		ref := queue[0]
		o := c.find("http.middlewares", ref.name, ref.from)
		queue = queue[1:]
		var kinds []string
		m := middleware{settings: map[string]string{}, rank: maxMiddlewares + 1 - n}
		if o != nil {
			for key, value := range o.settings {
				kind, rest, _ := strings.Cut(key, ".")
				kinds, m.settings[rest] = append(kinds, kind), value
				m.label, m.name = o.label+"."+kind, o.name
			}
			slices.Sort(kinds)
			if kinds = slices.Compact(kinds); slices.Equal(kinds, []string{"chain"}) {
				queue = append(references(list(m.take("middlewares")), o.source.provider), queue...)
			}
		}
		for _, to := range all {
			switch {
			case o == nil || n == maxMiddlewares || len(all) > maxMatches:
				to.refuse(r.label+".middlewares", "%s may be a protection: give the file that defines it with --with", ref.name)
			case len(kinds) != 1:
				to.refuse(o.label, "a middleware of Traefik has one kind, and this has %d", len(kinds))
			case to.answered():
			default:
				own := m
				own.settings = maps.Clone(m.settings)
				to.uses(o)
				all = append(all, c.apply(to, kinds[0], own)...)
			}
		}
	}
	return append(all[1:], cl)
}

// apply gives a claim the options of one middleware.
func (c *converter) apply(cl *claim, kind string, m middleware) (more []*claim) {
	protects := true
	switch kind {
	case "chain":
		protects = len(m.settings) > 0
	case "basicauth":
		c.basicAuth(cl, m)
	case "forwardauth":
		c.forwardAuth(cl, m)
	case "ipallowlist", "ipwhitelist":
		cl.allow(m.label, append(list(m.take("sourcerange")), ""))
	case "encodedcharacters":
		m.take("")
		for _, key := range sortedKeys(encodedCharacters) {
			if !isTrue(m.take(key)) {
				cl.options.RejectEncoded = append(slices.Clip(cl.options.RejectEncoded), encodedCharacters[key])
			}
		}
	case "ratelimit":
		cl.rate(m)
	case "buffering":
		cl.buffering(m)
	case "stripprefix", "stripprefixregex", "addprefix", "replacepathregex":
		more = cl.rewrite(kind, m)
	case "redirectregex":
		more = cl.redirect(m)
	case "redirectscheme":
		if m.take("permanent"); m.settings["scheme"] == "https" && cmp.Or(m.settings["port"], "443") == "443" {
			cl.toHTTPS, m.settings = true, nil
		}
	case "headers":
		cl.headers(m, c.proxy.version)
	case "compress":
		cl.options.Compress, protects = true, false
		if on := m.take(""); isBool(on) && !isTrue(on) {
			cl.fail(m.label, "a middleware of Traefik has one kind, and this has none")
		}
		if m.settings["excludedcontenttypes"] == "text/event-stream" {
			m.take("excludedcontenttypes")
		}
	case "retry":
		cl.note(m.label, "the proxy retries by itself")
		return nil
	case "errors", "circuitbreaker", "contenttype":
		cl.lose(m.label, "routes have no such option")
		return nil
	default:
		cl.refuse(m.label, "routes have no such option")
		return nil
	}
	cl.guarded = cl.guarded || protects && kind != "redirectscheme"
	for _, key := range slices.Sorted(maps.Keys(m.settings)) {
		if label := strings.TrimSuffix(m.label+"."+key, "."); protects {
			cl.fail(label, "routes can't express %q here", m.settings[key])
		} else {
			cl.lose(label, "the option has no settings")
		}
	}
	return more
}

func (cl *claim) twice(m middleware) { cl.fail(m.label, "a route has this option only once") }

// allow limits a claim to some clients. An empty text among them only marks the list as given.
func (cl *claim) allow(label string, clients []string) {
	if clients == nil {
		return
	}
	cl.guarded = true
	before := cl.options.Allow
	cl.options.Allow = nil
	for _, text := range clients {
		p, err := routeopt.ParseClients(text)
		switch {
		case err != nil && text != "":
			cl.fail(label, "%q is no address or subnet: if it is a variable, set that", text)
		case err == nil && before == nil:
			cl.options.Allow = append(cl.options.Allow, p)
		}
		for _, other := range before { // a client must be in both lists
			if p.Overlaps(other) {
				cl.options.Allow = append(cl.options.Allow, map[bool]netip.Prefix{true: p, false: other}[p.Bits() > other.Bits()])
			}
		}
	}
	if cl.options.Allow == nil && !cl.failed {
		cl.fail(label, "it allows no address")
	}
}

func (c *converter) basicAuth(cl *claim, m middleware) {
	o := &cl.options
	if o.BasicAuth != "" {
		cl.twice(m)
	}
	users, file := list(m.take("users")), m.take("usersfile")
	secret, isSecret := strings.CutPrefix(file, "/run/secrets/")
	switch o.BasicAuth, o.UserHeader = strings.ToLower(strings.ReplaceAll(m.name, nameDot, "."))+"-users", m.take("headerfield"); {
	case (file == "") == (users == nil):
		cl.fail(m.label, "a route has its users in one secret: give either users or usersfile")
	case isSecret && slices.Contains(c.secrets, secret):
		o.BasicAuth = secret
	case file != "":
		cl.files[c.secretFor(o, file)] = file
		cl.note(m.label+".usersfile", "give the secret %s the path that this file has where you deploy", o.BasicAuth)
	default:
		text := strings.Join(users, "\n") + "\n"
		cl.logins[c.secretFor(o, text)] = text
	}
	if m.take("realm"); isTrue(m.take("removeheader")) {
		o.RequestHeaders = append(o.RequestHeaders, routeopt.Header{Name: "Authorization"})
	}
}

// secretFor returns a name of BasicAuth that no other users have. Two providers may each have a middleware of one name.
func (c *converter) secretFor(o *routeopt.Options, users string) string {
	for c.users[o.BasicAuth] != "" && c.users[o.BasicAuth] != users {
		o.BasicAuth += "-other"
	}
	c.users[o.BasicAuth] = users
	return o.BasicAuth
}

var headerPrefix = regexp.MustCompile(`^\^([\w-]+)(\.\*)?$`)

func (c *converter) forwardAuth(cl *claim, m middleware) {
	o := &cl.options
	if o.ForwardAuth != "" {
		cl.twice(m)
	}
	if o.StripPrefix+o.AddPrefix != "" {
		cl.fail(m.label, "the auth service would get the path before its prefix is changed")
	}
	m.take("trustforwardheader") // it gets only the proxy's own
	m.take("maxresponsebodysize")
	m.take("addauthcookiestoresponse") // the client gets all
	m.take("tls.insecureskipverify")
	for _, h := range o.RequestHeaders {
		if h.Name = textproto.CanonicalMIMEHeaderKey(h.Name); h.Name == "Authorization" || h.Name == "Cookie" {
			cl.fail(m.label, "the auth service would get the client's own header %s, which an earlier middleware changes", h.Name)
		}
	}
	o.AuthHeaders = list(m.take("authresponseheaders"))
	if prefix := headerPrefix.FindStringSubmatch(m.settings["authresponseheadersregex"]); prefix != nil {
		m.take("authresponseheadersregex")
		o.AuthHeaders = append(o.AuthHeaders, prefix[1]+"*")
	}
	address := m.take("address")
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" {
		cl.fail(m.label+".address", "%q is no URL: if it has a variable, set that", address)
		return
	}
	name := strings.TrimPrefix(u.Hostname(), "tasks.")
	if o.ForwardAuth = address; u.Port() == "" && strings.Contains(name, ".") {
		cl.note(m.label+".address", "a route of the cluster must have this URL, or all requests get 503")
		return
	}
	port, _ := strconv.ParseUint(cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]), 10, 16)
	inner := routeopt.Options{Internal: true, Scheme: map[string]string{"https": routeopt.HTTPS}[u.Scheme]}
	cl.auth.route = spec.Route{HTTP: true, Host: strings.ToLower(strings.ReplaceAll(name, "_", "-")), Port: uint16(port),
		Options: inner.String()}
	if err := cl.auth.route.Validate(); err != nil {
		cl.fail(m.label+".address", "the auth service must be one of the cluster: %v", err)
	}
	o.ForwardAuth = "http://" + cl.auth.route.Host + u.RequestURI()
	if c.own[name] {
		cl.auth.service = name
	} else {
		cl.note(m.label+".address", "give the auth service the route %s, or all requests get 503", cl.auth.route)
	}
}

// afterAuth names a header that only the replicas get in Traefik. A route sets it for its auth service, too.
func (cl *claim) afterAuth(label, name string) {
	switch {
	case cl.options.ForwardAuth == "" || slices.Contains([]string{"authorization", "cookie", "host"}, name):
	case slices.Contains([]string{"x-forwarded-host", "x-forwarded-for", "x-real-ip", "x-original-url"}, name):
		cl.fail(label, "the auth service would get this header, too, and judge by it")
	default:
		cl.note(label, "the auth service gets this header, too")
	}
}

func (cl *claim) rate(m middleware) {
	if cl.options.Rate.Count > 0 {
		cl.twice(m)
	}
	period := cmp.Or(m.take("period"), "1s")
	if _, err := strconv.Atoi(period); err == nil {
		period += "s"
	}
	per, err := time.ParseDuration(period)
	average, notAverage := strconv.Atoi(cmp.Or(m.take("average"), "0"))
	burst, notBurst := strconv.Atoi(cmp.Or(m.take("burst"), "1"))
	if err := cmp.Or(err, notAverage, notBurst); err != nil {
		cl.fail(m.label, "it needs numbers: if one is a variable, set that")
	} else if average > 0 {
		cl.options.Rate, cl.options.Burst = routeopt.Rate{Count: average, Per: per}, max(burst, 1)
	}
}

func (cl *claim) buffering(m middleware) {
	size, err := strconv.ParseInt(cmp.Or(m.take("maxrequestbodybytes"), "0"), 10, 64)
	if err != nil {
		cl.fail(m.label+".maxrequestbodybytes", "it needs a number: if it is a variable, set that")
	}
	if size > 0 {
		cl.options.MaxBody = min(size, cmp.Or(cl.options.MaxBody, size))
	}
	for _, key := range []string{"memrequestbodybytes", "memresponsebodybytes", "retryexpression"} {
		m.take(key) // the proxy buffers nothing, and retries by itself
	}
	if cmp.Or(m.take("maxresponsebodybytes"), "0") != "0" {
		cl.lose(m.label+".maxresponsebodybytes", "responses have no limit of size")
	}
}

// responseHeaders are the settings of the middleware headers whose value is that of a header.
var responseHeaders = map[string]string{
	"accesscontrolallowheaders": "Access-Control-Allow-Headers", "accesscontrolallowmethods": "Access-Control-Allow-Methods",
	"accesscontrolexposeheaders": "Access-Control-Expose-Headers", "accesscontrolmaxage": "Access-Control-Max-Age",
	"contentsecuritypolicy": "Content-Security-Policy", "contentsecuritypolicyreportonly": "Content-Security-Policy-Report-Only",
	"custombrowserxssvalue": "X-Xss-Protection", "customframeoptionsvalue": "X-Frame-Options", "featurepolicy": "Feature-Policy",
	"permissionspolicy": "Permissions-Policy", "publickey": "Public-Key-Pins", "referrerpolicy": "Referrer-Policy",
}

// headerSwitches are the settings that add a fixed header.
var headerSwitches = map[string]routeopt.Header{
	"accesscontrolallowcredentials": {Name: "Access-Control-Allow-Credentials", Value: "true"},
	"browserxssfilter":              {Name: "X-Xss-Protection", Value: "1; mode=block"},
	"contenttypenosniff":            {Name: "X-Content-Type-Options", Value: "nosniff"},
	"framedeny":                     {Name: "X-Frame-Options", Value: "DENY"},
}

func (cl *claim) headers(m middleware, version int) {
	o := &cl.options
	var response []routeopt.Header
	set := func(to *[]routeopt.Header, name, value string) {
		*to = slices.DeleteFunc(*to, func(h routeopt.Header) bool { return strings.EqualFold(h.Name, name) })
		*to = append(*to, routeopt.Header{Name: name, Value: strings.Join(strings.Fields(value), " ")})
	}
	for _, key := range slices.Sorted(maps.Keys(headerSwitches)) {
		if h := headerSwitches[key]; isTrue(m.take(key)) {
			set(&response, h.Name, h.Value)
		}
	}
	subdomains, preload := isTrue(m.take("stsincludesubdomains")), isTrue(m.take("stspreload"))
	if seconds := m.take("stsseconds"); cmp.Or(seconds, "0") != "0" {
		set(&response, "Strict-Transport-Security", fmt.Sprintf("max-age=%s%s%s", seconds,
			map[bool]string{true: "; includeSubDomains"}[subdomains], map[bool]string{true: "; preload"}[preload]))
	}
	for _, key := range []string{"sslredirect", "ssltemporaryredirect"} {
		cl.toHTTPS = isTrue(m.take(key)) && version < 3 || cl.toHTTPS
	}
	o.CORS = append(o.CORS, list(m.take("accesscontrolalloworiginlist")+","+m.take("accesscontrolalloworigin"))...)
	for _, key := range slices.Sorted(maps.Keys(m.settings)) {
		switch kind, name, _ := strings.Cut(key, "."); {
		case kind == "customrequestheaders":
			cl.afterAuth(m.label+"."+key, name)
			set(&o.RequestHeaders, name, m.take(key))
		case kind == "customresponseheaders":
			set(&response, name, m.take(key))
		case key == "accesscontrolalloworiginlistregex":
			m.take(key)
			cl.lose(m.label+"."+key, "routes have no regular expressions: name each origin with the option cors")
		case responseHeaders[key] != "":
			set(&response, responseHeaders[key], m.take(key))
		case slices.Contains([]string{"addvaryheader", "forcestsheader", "hostsproxyheaders", "sslproxyheaders", "sslhost",
			"sslforcehost"}, kind), key == "isdevelopment" && !isTrue(m.settings[key]):
			m.take(key) // they have no effect, or the proxy does that anyway
		}
	}
	// A response passes the first middleware last.
	for _, h := range response {
		if !slices.ContainsFunc(o.ResponseHeaders, func(had routeopt.Header) bool { return strings.EqualFold(had.Name, h.Name) }) {
			o.ResponseHeaders = append(o.ResponseHeaders, h)
		}
	}
}
