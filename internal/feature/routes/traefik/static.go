package traefik

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Traefik's providers.
const (
	docker = "docker"
	swarm  = "swarm"
	file   = "file"
)

// proxy is what Traefik's own settings say.
type proxy struct {
	known     bool
	service   string
	version   int    // 0: unknown
	syntax    string // of rules: v2, v3, or empty if it is unknown
	entries   map[string]*entry
	providers []*provider // of labels
	doubts    []Remark    // settings that may keep clients from any router
	notes     []Remark
}

// provider reads labels.
type provider struct {
	name        string
	ofServices  bool // and not of containers
	exposes     bool // by default
	constraint  string
	defaultRule bool
}

var (
	dynamicSections = []string{"http", "tcp", "udp", "tls"}
	// harmlessSections keep no client from a router.
	harmlessSections = []string{"accesslog", "api", "certificatesresolvers", "experimental", "global", "hostresolver", "log", "metrics",
		"ocsp", "pilot", "ping", "serverstransport", "spiffe", "tcpserverstransport", "tracing"}
	staticSections     = append([]string{"core", "entrypoints", "providers"}, harmlessSections...)
	harmlessOfProvider = regexp.MustCompile(`^(|endpoint|network|watch|usebindportip|(swarmmode)?refreshseconds|httpclienttimeout|` +
		`allowemptyservices|username|password|tls(\..*)?)$`)
	// advised are settings that Shoal has elsewhere.
	advised = []struct {
		key  *regexp.Regexp
		text string
	}{
		{regexp.MustCompile(`\.acme\.(email|caserver)$`), "set that with 'shoal route config --email' and --issuer"},
		{regexp.MustCompile(`\.acme\.dnschallenge\.provider$`), "set that with 'shoal route config --dns-provider'"},
		{regexp.MustCompile(`\.(forwardedheaders|proxyprotocol)\.(trustedips|insecure)$`),
			"name the proxies in front with 'shoal route config --trusted-proxy'"},
	}
)

func (p *proxy) doubt(key, format string, args ...any) {
	p.doubts = append(p.doubts, Remark{p.service, key, fmt.Sprintf(format, args...) + "; all routers are left out"})
}

// readProxy reads Traefik's own settings. Without them, all labels count, and entrypoints are known by their names.
func (c *converter) readProxy() {
	p := &c.proxy
	var ports []port
	if len(c.proxies) > 0 {
		p.service, p.version, ports = c.proxies[0].name, c.proxies[0].version, c.proxies[0].ports
	}
	if p.version > 1 {
		p.syntax = fmt.Sprint("v", p.version)
	}
	for _, r := range c.unread {
		r.Text += "; all routers are left out"
		p.doubts = append(p.doubts, r)
	}
	if p.entries, p.known = map[string]*entry{}, c.static != nil; !p.known {
		p.providers = []*provider{{name: swarm, ofServices: true, exposes: true}, {name: docker, exposes: true}}
		if len(c.proxies) == 0 {
			p.notes = []Remark{{Label: "Traefik's own settings", Text: "they aren't in these files, and may protect all routers: " +
				"give its stack file or its configuration with --with"}}
		}
		return
	}
	s := *c.static
	for _, key := range sortedKeys(s.values) {
		words := append(strings.SplitN(key, ".", 3), "", "")
		switch value := s.values[key]; {
		case words[0] == "entrypoints" && words[1] != "":
			p.entrySetting(s.word(key, 1), key, words[2], value)
		case words[0] == "providers":
			p.providerSetting(key, words[1], words[2], value)
		case key == "core.defaultrulesyntax":
			p.syntax = value
		case !slices.Contains(harmlessSections, words[0]) && !slices.Contains(dynamicSections, words[0]) && key != "entrypoints":
			p.doubt(key, "convert doesn't know this setting")
		}
		for _, a := range advised {
			if a.key.MatchString(key) {
				p.notes = append(p.notes, Remark{p.service, key, a.text})
			}
		}
	}
	p.placeEntries(ports, c.Entrypoints)
	c.redirectEntries()
}

func (p *proxy) providerSetting(key, name, setting, value string) {
	switch {
	case name == file || name == "providersthrottleduration" || name == "precedence":
		return
	case setting == "" && isBool(value) && !isTrue(value):
		return
	case name != docker && name != swarm:
		p.doubt("providers."+name, "convert can't read this provider, whose routers may take requests")
		return
	}
	i := slices.IndexFunc(p.providers, func(o *provider) bool { return o.name == name })
	if i < 0 {
		i, p.providers = len(p.providers), append(p.providers, &provider{name: name, ofServices: name == swarm, exposes: true})
	}
	switch to := p.providers[i]; {
	case harmlessOfProvider.MatchString(setting):
	case setting == "exposedbydefault" && isBool(value):
		to.exposes = isTrue(value)
	case setting == "swarmmode" && isBool(value):
		to.ofServices = isTrue(value)
	case setting == "defaultrule":
		to.defaultRule = true
	case setting == "constraints":
		if _, err := meets(value, nil); err != nil {
			p.doubt(key, "%v", err)
		}
		to.constraint = value
	default:
		p.doubt(key, "convert doesn't know this setting, or the value %q", value)
	}
}
