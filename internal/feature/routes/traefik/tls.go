package traefik

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// Keys of TLS options.
const (
	caFiles  = "clientauth.cafiles"
	authType = "clientauth.clientauthtype"
)

// tlsOptions applies those of a router or of its entrypoint. Traefik falls back on the default ones if the routers of a host
// disagree, so these count, too.
func (c *converter) tlsOptions(cl *claim, e *entry) {
	r, ref := cl.router, e.tlsOptions
	label := r.label + ".tls.options"
	if hasTLS(r) {
		ref = r.settings["tls.options"]
	}
	all := []*object{c.find("tls.options", "default", file)}
	if name, _, _ := strings.Cut(ref, "@"); name != "" && name != "default" {
		if all = append(all, c.find("tls.options", ref, r.source.provider)); all[1] == nil {
			cl.refuse(label, "%s may ask clients for a certificate: give the file that defines it with --with", ref)
			c.closeHost(cl)
		}
	}
	cl.endsTLS, cl.tls = true, all[len(all)-1]
	c.clientCAs(cl)
	for _, o := range slices.DeleteFunc(all, func(o *object) bool { return o == nil }) {
		cl.uses(o)
		for _, key := range sortedKeys(o.settings) {
			switch {
			case key == "minversion" && o.settings[key] == "VersionTLS13":
				cl.guarded, cl.options.MinTLS = true, routeopt.TLS13
			case slices.Contains([]string{"minversion", "maxversion", "ciphersuites", "curvepreferences", "snistrict", "alpnprotocols",
				"preferserverciphersuites", "disablesessiontickets"}, key):
				cl.note(o.label, "the proxy has TLS 1.2 and 1.3 with Go's ciphers")
			case (key == caFiles || key == authType) && (verifiesClients(o) || o.settings[authType] == "NoClientCert"):
			case key == caFiles || key == authType:
				cl.refuse(o.label+".clientauth", "routes ask for a client certificate only as RequireAndVerifyClientCert does, with caFiles")
				c.closeHost(cl)
			default:
				cl.refuse(o.label+"."+key, "routes have no such setting")
				c.closeHost(cl)
			}
		}
	}
}

// closeHost keeps all routes from a claim's host, because TLS options are chosen before the path is known.
func (c *converter) closeHost(cl *claim) {
	all := newClaim(cl.router, match{host: cl.route.Host, hosts: cl.hosts}, math.MaxInt)
	all.idle, all.guarded, all.failed, all.maybe, all.unplaced = true, true, true, true, cl.unplaced
	c.claims = append(c.claims, all)
}

// verifiesClients reports whether TLS options, which may be nil, admit only clients with a certificate of their CAs.
func verifiesClients(o *object) bool {
	return o != nil && list(o.settings[caFiles]) != nil && (o.settings[authType] == "" || o.settings[authType] == "RequireAndVerifyClientCert")
}

// clientCAs gives a claim a secret for each CA file of its TLS options.
func (c *converter) clientCAs(cl *claim) {
	if !verifiesClients(cl.tls) {
		return
	}
	cl.guarded = true
	for _, from := range list(cl.tls.settings[caFiles]) {
		name, isSecret := strings.CutPrefix(from, "/run/secrets/")
		if !isSecret || !slices.Contains(c.secrets, name) {
			content := c.readCA(from)
			base := strings.ToLower(strings.ReplaceAll(cl.tls.name, nameDot, ".")) + "-ca"
			name = base
			for n := 2; slices.Contains(c.secrets, name) || c.cas[name] != (fileBlob{}) && c.cas[name] != content; n++ {
				name = fmt.Sprint(base, n)
			}
			c.cas[name] = content
			if content.File != "" {
				cl.note(cl.tls.label+"."+caFiles, "give the secret %s the path that this file has where you deploy", name)
			}
		}
		cl.options.ClientCAs = append(cl.options.ClientCAs, name)
	}
}

// readCA returns the certificates that an item of caFiles has or names, or else its path.
func (c *converter) readCA(from string) fileBlob {
	const begin = "-----BEGIN CERTIFICATE"
	if strings.Contains(from, begin) {
		return fileBlob{Content: from + "\n"}
	}
	if len(c.proxies) > 0 && c.read != nil {
		texts, _ := c.proxies[0].read(c.proxies[0].abs(from), c.read) // the caller asks for a file that can't be read
		for _, text := range texts {
			if len(texts) == 1 && strings.Contains(text, begin) && !strings.Contains(text, "PRIVATE KEY") {
				return fileBlob{Content: text}
			}
		}
	}
	return fileBlob{File: from}
}

// collectCAs adds the secrets of a claim's client-ca to the result.
func (c *converter) collectCAs(cl *claim) {
	for _, name := range cl.options.ClientCAs {
		if b := c.cas[name]; b.File != "" {
			c.Files[name] = b.File
		} else if b.Content != "" {
			c.CAs[name] = b.Content
		}
	}
}

// settleTLS leaves out the routes whose clients Traefik may check by other TLS options than those of their router. Traefik chooses
// the options by the host in the handshake. It takes the default ones if no rule has that host, or if its routers disagree.
func (c *converter) settleTLS() {
	usual, byHost := c.find("tls.options", "default", file), map[string][]*claim{}
	for _, cl := range c.claims {
		if cl.endsTLS {
			byHost[cl.route.Host] = append(byHost[cl.route.Host], cl)
		}
	}
	for _, host := range sortedKeys(byHost) {
		all := byHost[host]
		if !verifiesClients(usual) && !slices.ContainsFunc(all, func(cl *claim) bool { return verifiesClients(cl.tls) }) {
			continue
		}
		unclear := slices.ContainsFunc(all, func(cl *claim) bool {
			unnamed := strings.HasPrefix(host, routing.AnyHost) || strings.Contains(strings.ToLower(cl.router.settings["rule"]), "hostregexp")
			return cl.tls != all[0].tls || unnamed && cl.tls != usual
		})
		if unclear {
			for _, cl := range all {
				cl.refuse(cl.router.label+".tls.options", "Traefik asks for client certificates by host: name %s with Host, and give all of "+
					"its routers the same TLS options", host)
			}
			if host != routing.AnyHost {
				c.closeHost(all[0])
			}
			continue
		}
		whole := slices.ContainsFunc(all, func(cl *claim) bool { return cl.route.Path == "" && cl.options.Match == "" && !cl.maybe })
		for _, wider := range slices.Concat(byHost[routing.WildcardOf(host)], byHost[routing.AnyHost]) {
			if !whole && verifiesClients(all[0].tls) && wider.tls != all[0].tls {
				wider.refuse(wider.router.label, "its route would get requests for %s, without that host's client certificates", host)
			}
		}
	}
}

// challenge gives a claim challenge=tls-alpn if its resolver has that challenge, and not the one on port 80.
func (c *converter) challenge(cl *claim, e *entry) {
	resolver := e.resolver
	if hasTLS(cl.router) {
		resolver = cl.router.settings["tls.certresolver"]
	}
	if c.static == nil || resolver == "" || strings.HasPrefix(cl.route.Host, routing.AnyHost) {
		return
	}
	prefix := "certificatesresolvers." + strings.ToLower(resolver) + ".acme."
	on, given := c.static.values[prefix+"tlschallenge"]
	byTLS := given && (isTrue(on) || !isBool(on)) || c.static.get(prefix+"tlschallenge.delay") != ""
	if byTLS && c.static.get(prefix+"httpchallenge.entrypoint") == "" {
		cl.route.Challenge = spec.ChallengeTLSALPN
	}
}
