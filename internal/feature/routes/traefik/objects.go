package traefik

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// source is a service's labels as one provider reads them, or a file.
type source struct {
	service  *Service // nil: it is a file
	provider string
	backends map[string][]*object // by kind, like http.services
	broken   Remark               // why Traefik ignores all of it; zero: it doesn't
}

func (s *source) name() string {
	if s.service == nil {
		return ""
	}
	return s.service.Name
}

func (s *source) foreign() bool { return s.service == nil || s.service.Foreign }

// objectKey identifies an object. Each provider has its own names.
type objectKey struct{ kind, provider, name string }

// object is a router, a service, a middleware or another thing of Traefik.
type object struct {
	source   *source
	kind     string // like http.routers
	label    string // what its labels begin with
	name     string
	settings map[string]string // by the rest of the label, in lower case
	twice    bool              // two services define it, and don't agree, or would share a route
}

// fault returns why an object can't be used, or a zero Remark.
func (o *object) fault() Remark {
	for _, key := range sortedKeys(o.settings) {
		if strings.Contains(key+o.settings[key], templated) {
			return Remark{o.source.name(), o.label + "." + key, "its value is a template: write it out, or set its variable in Traefik's service"}
		}
	}
	if o.twice {
		return Remark{o.source.name(), o.label, "two services or files define it differently"}
	}
	return o.source.broken
}

// find returns the object that a reference like auth@file names for a provider, or nil.
func (c *converter) find(kind, ref, from string) *object {
	name, named, qualified := strings.Cut(strings.TrimSpace(ref), "@")
	if qualified {
		from = named
	}
	name = strings.ReplaceAll(name, ".", nameDot)
	o := c.objects[objectKey{kind, from, name}]
	if o == nil && !c.proxy.known { // Traefik 2 calls both docker
		o = c.objects[objectKey{kind, map[string]string{docker: swarm, swarm: docker}[from], name}]
	}
	return o
}

// readService adds the objects of a service's labels, for each provider that exposes it.
func (c *converter) readService(s *Service) {
	read, why := false, "Traefik's providers don't read these labels: in a swarm they belong under deploy, and otherwise not"
	for _, p := range c.proxy.providers {
		labels := s.ContainerLabels
		if p.ofServices {
			labels = s.Labels
		}
		all := c.traefikLabels(s, labels)
		enable, given := all.values["enable"]
		switch met, _ := meets(p.constraint, labels); {
		case len(all.values) == 0:
		case given && isBool(enable) && !isTrue(enable):
			why = ""
		case !given && !p.exposes:
			why = "Traefik exposes only services with traefik.enable=true"
		case !met:
			why = "it doesn't meet the constraints of Traefik's provider"
		default:
			read = true
			c.readLabels(&source{service: s, provider: p.name}, all, p)
		}
	}
	isRouter := func(label string) bool {
		return strings.HasPrefix(label, "traefik.") && strings.Contains(label, ".routers.")
	}
	if !read && why != "" && !s.Foreign && slices.ContainsFunc(slices.Concat(sortedKeys(s.Labels), sortedKeys(s.ContainerLabels)), isRouter) {
		c.add(&c.Notes, Remark{s.Name, "labels", why + ", so it gets no route"})
	}
}

// traefikLabels returns those that Traefik 2 and 3 read.
func (c *converter) traefikLabels(s *Service, labels map[string]string) settings {
	all := newSettings("")
	for _, label := range sortedKeys(labels) {
		key, ok := strings.CutPrefix(label, "traefik.")
		switch first, _, _ := strings.Cut(key, "."); {
		case !ok:
		case slices.Contains(dynamicSections, first) || strings.EqualFold(key, "enable"):
			all.set(key, labels[label])
		case s.Foreign || slices.Contains([]string{docker, swarm, "tags"}, first) || strings.HasPrefix(first, "constraint"):
		case slices.Contains([]string{"backend", "port", "protocol", "passhostheader"}, strings.ToLower(key)):
			c.add(&c.Notes, Remark{s.Name, label, "Traefik 2 and 3 ignore it"})
		default:
			c.add(&c.Problems, Remark{s.Name, label, "it is no label of Traefik 2 or 3"})
		}
	}
	return all
}

// One label that Traefik can't read makes it ignore the service.
var (
	validLabel = regexp.MustCompile(`^(enable|tls\.stores\..+|(tcp|udp)\.(routers|services|middlewares)\.[^.]+\..+|http\.(` +
		`routers\.[^.]+\.(rule|rulesyntax|priority|entrypoints|middlewares|service|parentrefs|observability\..+|tls(\.(certresolver|options|domains.+))?)|` +
		`services\.[^.]+\.(middlewares|(loadbalancer|weighted|mirroring|failover|highestrandomweight)\..+)|` +
		`middlewares\.[^.]+\.(addprefix|basicauth|buffering|chain|circuitbreaker|compress|contenttype|digestauth|encodedcharacters|errors|` +
		`forwardauth|grpcweb|headers|inflightreq|ip(allow|white)list|passtlsclientcert|plugin|ratelimit|redirect(regex|scheme)|` +
		`replacepath(regex)?|retry|stripprefix(regex)?)(\..+)?))$`)
	switchLabel = regexp.MustCompile(`^(enable|\w+\.\w+\.[^.]+\.(tls|tls\.passthrough|compress|redirect\w+\.permanent|basicauth\.removeheader|` +
		`loadbalancer\.passhostheader|forwardauth\.trustforwardheader|` +
		`headers\.(framedeny|browserxssfilter|contenttypenosniff|sts(includesubdomains|preload)|forcestsheader|sslredirect)))$`)
	numberLabel = regexp.MustCompile(`^\w+\.\w+\.[^.]+\.(priority|headers\.stsseconds|ratelimit\.(average|burst))$`)
)

func (c *converter) readLabels(from *source, all settings, p *provider) {
	const ignored = ", so Traefik ignores all labels of the service"
	for _, key := range sortedKeys(all.values) {
		value, why := all.values[key], ""
		_, notNumber := strconv.Atoi(value)
		switch wrong := switchLabel.MatchString(key) && !isBool(value) || numberLabel.MatchString(key) && notNumber != nil; {
		case !validLabel.MatchString(key):
			why = "it is unknown" + ignored
		case wrong && words.MatchString(value):
			why = "its value decides about the routes: set the variable"
		case wrong:
			why = fmt.Sprintf("%q is no value for it%s", value, ignored)
		}
		if why != "" && from.broken.Text == "" {
			from.broken = Remark{from.name(), "traefik." + key, why}
		}
	}
	objects := group(from, all, "traefik.")
	has := func(prefix string) bool {
		return slices.ContainsFunc(objects, func(o *object) bool { return strings.HasPrefix(o.kind, prefix) })
	}
	backends := from.backends["http.services"]
	portless := slices.ContainsFunc(backends, func(o *object) bool {
		return o.settings["loadbalancer.server.port"]+o.settings["loadbalancer.server.url"] == ""
	})
	if c.proxy.known && p.ofServices && has("http.") && (portless || backends == nil) && from.broken.Text == "" {
		from.broken = Remark{from.name(), "labels", "none has loadbalancer.server.port, which a swarm needs" + ignored}
	}
	switch {
	case from.foreign() || has("http.routers") || has("tcp.") || has("udp."):
	case from.broken.Text != "" && !has("http.middlewares"):
		c.add(&c.Problems, from.broken)
	case p.defaultRule:
		c.add(&c.Problems, Remark{from.name(), "labels", "Traefik gives it a router by its default rule: add a route for that host"})
	}
	c.register(objects)
}

// readFile adds the objects of a file of the provider file.
func (c *converter) readFile(all settings) {
	c.register(group(&source{provider: file}, all, all.source+": "))
}

// group sorts settings into objects.
func group(from *source, all settings, prefix string) (objects []*object) {
	byLabel := map[string]*object{}
	from.backends = map[string][]*object{}
	for _, key := range sortedKeys(all.values) {
		words := append(strings.SplitN(key, ".", 4), "")
		if len(words) < 4 || !slices.Contains(dynamicSections, words[0]) {
			continue
		}
		label := prefix + strings.Join(words[:3], ".")
		o := byLabel[label]
		if o == nil {
			o = &object{source: from, kind: words[0] + "." + words[1], label: label, name: all.word(key, 2), settings: map[string]string{}}
			if byLabel[label], objects = o, append(objects, o); words[1] == "services" {
				from.backends[o.kind] = append(from.backends[o.kind], o)
			}
		}
		if words[3] != "" {
			o.settings[words[3]] = all.values[key]
		}
	}
	return objects
}

func (c *converter) register(objects []*object) {
	for _, o := range objects {
		key := objectKey{o.kind, o.source.provider, o.name}
		if first := c.objects[key]; first == nil {
			c.objects[key] = o
		} else if !maps.Equal(first.settings, o.settings) || strings.HasSuffix(o.kind, ".services") ||
			strings.HasSuffix(o.kind, ".routers") && o.settings["service"] == "" {
			first.twice, o.twice = true, true
		}
		c.ordered = append(c.ordered, o)
	}
}
