package integration

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// traefikCase is a stack with labels, and the settings of the Traefik in front of it.
type traefikCase struct {
	*rand.Rand
	flags   []string                     // without the entrypoints' addresses
	labels  map[string]map[string]string // by service
	dynamic []string                     // lines of the provider file's labels, as in labels
	// hidden: convert gets neither Traefik's service nor, if withheld is set, its file. The settings are then the usual ones.
	hidden, withheld bool
	plain            bool // it has only what most files have
}

var (
	traefikHosts = []string{"a.test", "b.test", "x1.w.test", "y.x1.w.test", "other.test"}
	traefikPaths = []string{"/", "/x", "/admin", "/admin/", "/admin/x", "/adminx", "/api/v1", "/api/v1/x", "/api/x", "/metrics",
		"/.well-known/caldav", "/x/admin"}
	traefikApps = []string{"one", "two"}
)

const (
	traefikUser = "a:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=" // its password is password
	otherUser   = "b:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="
)

func (c *traefikCase) any(of ...string) string { return of[c.IntN(len(of))] }

func (c *traefikCase) oneIn(n int) bool { return c.IntN(n) == 0 }

// odd returns one of some texts, but in a plain case the first.
func (c *traefikCase) odd(of ...string) string {
	if c.plain {
		return of[0]
	}
	return c.any(of...)
}

// newTraefikCase makes the case of a seed. ports has those of the services' servers.
func newTraefikCase(seed uint64, ports map[string]uint16) *traefikCase {
	c := &traefikCase{Rand: rand.New(rand.NewPCG(seed, 79)), labels: map[string]map[string]string{}}
	c.hidden, c.plain = c.oneIn(3), c.oneIn(2)
	c.withheld = c.hidden && c.oneIn(3)
	c.addFlags()
	for i, app := range traefikApps {
		l := map[string]string{"traefik.enable": "true", "tier": "front", "traefik.http.services." + app + ".loadbalancer.server.port": fmt.Sprint(ports[app])}
		if c.labels[app] = l; !c.hidden && c.oneIn(8) {
			delete(l, c.any(slices.Sorted(maps.Keys(l))...))
		}
		if c.oneIn(25) {
			l["traefik."+c.any("enable", "http.routers.r00.tls", "http.routers.r00.middleware")] = c.any("false", "yes")
		}
		for j := range 1 + c.IntN(map[bool]int{true: 2, false: 3}[c.plain]-i) {
			for _, line := range c.router(fmt.Sprintf("r%d%d", i, j), app) {
				key, value, _ := strings.Cut(line, "=")
				l["traefik."+key] = value
			}
		}
	}
	for _, name := range []string{"m", "n", "o"} {
		for _, line := range c.middleware(name) {
			key, value, _ := strings.Cut(line, "=")
			c.labels[traefikApps[0]]["traefik."+key] = value
		}
		c.dynamic = append(c.dynamic, c.middleware(name)...)
	}
	c.dynamic = append(c.dynamic, "tls.options.mutual.clientAuth.clientAuthType=RequireAnyClientCert")
	if !c.withheld && c.oneIn(20) {
		c.dynamic = append(c.dynamic, "tls.options.default.clientAuth.clientAuthType=RequireAnyClientCert")
	}
	if !c.withheld && c.oneIn(6) {
		c.dynamic = append(c.dynamic, "http.routers.f.rule="+c.rule(), "http.routers.f.service=noop@internal")
	}
	return c
}

func (c *traefikCase) addFlags() {
	if c.hidden || !c.oneIn(4) {
		c.flags = append(c.flags, "--entrypoints.websecure.http.tls"+c.any("=true", ".options=default"))
	}
	for _, flag := range []string{
		"--entrypoints.web.http.redirections.entrypoint.to=websecure", "--entrypoints.websecure.asDefault=true",
		"--entrypoints." + c.any("web", "websecure") + ".http.middlewares=" + c.any("m@file", "n@swarm"),
		"--providers.swarm.exposedByDefault=false", "--providers.swarm.constraints=Label(`tier`,`front`)",
	} {
		if !c.hidden && c.oneIn(4) {
			c.flags = append(c.flags, flag)
		}
	}
}

func (c *traefikCase) rule() string {
	host := c.any("Host(`a.test`)", "Host(`a.test`)", "Host(`a.test`)", "Host(`b.test`)", "(Host(`a.test`) || Host(`b.test`))", "Host(`x1.w.test`)",
		c.odd("Host(`other.test`)", "HostRegexp(`.+`)", "HostRegexp(`^.+\\.w\\.test$`)", "HostRegexp(`^[a-z0-9-]+\\.w\\.test$`)", "HostRegexp(`^[a-z]+\\.w\\.test$`)",
			"HostRegexp(`^(a|b)\\.test$`)", "PathPrefix(`/api`)"))
	if c.oneIn(2) {
		return host
	}
	return host + " && " + c.any("PathPrefix(`/admin`)", "PathPrefix(`/admin/`)", "Path(`/admin`)", "PathPrefix(`/api`)", "PathPrefix(`/api/v1`)",
		"PathPrefix(`/metrics`)", "(Path(`/admin`) || PathPrefix(`/admin/`))", "Path(`/`)",
		c.odd("PathPrefix(`/x`)", "!PathPrefix(`/admin`)", "Method(`GET`)", "PathRegexp(`min$`)", "ClientIP(`127.0.0.0/8`)", "ClientIP(`192.0.2.0/24`)"))
}

func (c *traefikCase) router(name, app string) (lines []string) {
	set := func(oneIn int, key string, values ...string) {
		if c.oneIn(oneIn) {
			lines = append(lines, "http.routers."+name+"."+key+"="+c.any(values...))
		}
	}
	set(1, "rule", c.rule())
	if !c.oneIn(3) {
		set(1, "entrypoints", "web", "websecure", "websecure", "websecure", "web,websecure", c.odd("websecure", "admin", "admin,websecure"))
	}
	set(3, "tls", "true")
	set(25, "tls.options", "mutual@file")
	set(6, "priority", "1", "30", "1000")
	set(4, "service", app, traefikApps[0], "noop@internal")
	ref := func() string { return c.any("m", "n", "o") + c.any("", "", "@swarm", "@file", "@file") }
	set(2, "middlewares", ref(), ref(), ref()+","+ref(), c.odd(ref(), "M", "missing"))
	if c.oneIn(25) {
		lines = append(lines, "tcp.routers."+name+".rule=HostSNI(`*`)", "tcp.routers."+name+".entrypoints=web",
			"tcp.services."+app+".loadbalancer.server.port=1")
	}
	return lines
}

func (c *traefikCase) middleware(name string) (lines []string) {
	for line := range strings.SplitSeq(c.any(
		"basicAuth.users="+c.any(traefikUser, otherUser), "ipAllowList.sourceRange=192.0.2.0/24", "ipAllowList.sourceRange=192.0.2.0/24",
		"ipAllowList.sourceRange=127.0.0.0/8", "headers.frameDeny=true", "redirectScheme.scheme=https", "stripPrefix.prefixes=/api",
		"addPrefix.prefix=/v2", "chain.middlewares="+c.any("o", "o@file"), c.odd("headers.stsSeconds=1", "digestAuth.users=a:b:c"),
		"redirectRegex.regex="+c.any("^https?://[^/]+/$", "^https?://[^/]+/admin$", "^https://(.*)/admin", "^http://(.*)", "^https?://a.test/(.*)",
			"https://(.*)/.well-known/(card|cal)dav")+" redirectRegex.replacement=https://b.test/home/",
		"replacePathRegex.regex=^/.well-known/ca(l|rd)dav replacePathRegex.replacement=/dav/",
	), " ") {
		lines = append(lines, "http.middlewares."+name+"."+line)
	}
	return lines
}

// tree returns the content of the provider file.
func (c *traefikCase) tree() map[string]any {
	top := map[string]any{}
	for _, line := range append(c.dynamic, "http.middlewares.ready.headers.frameDeny=true") {
		key, value, _ := strings.Cut(line, "=")
		at, words := top, strings.Split(key, ".")
		for _, word := range words[:len(words)-1] {
			if at[word] == nil {
				at[word] = map[string]any{}
			}
			at = at[word].(map[string]any)
		}
		at[words[len(words)-1]] = value
	}
	return top
}
