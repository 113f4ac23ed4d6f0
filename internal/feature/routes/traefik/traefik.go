// Package traefik turns the labels of Traefik 2 and 3 into routes. It is pure.
//
// It never returns a route that is more open than the labels. A router that can't be expressed is left out, and so is
// each route that would get that router's requests without its protection.
package traefik

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// Service is a service of a stack file.
type Service struct {
	Name   string
	Labels map[string]string
	Ports  []uint16 // that its containers expose
}

// Input is what to convert.
type Input struct {
	Services []Service
	// Shared has further definitions of middlewares and TLS options, in the form of labels.
	Shared map[string]string
	// Entrypoints tells for further entrypoints whether they have TLS.
	Entrypoints map[string]bool
	Secrets     []string // that the stack file defines
}

// Remark is about a label, or about all labels with that beginning.
type Remark struct{ Service, Label, Text string }

func (r Remark) String() string {
	if r.Service == "" {
		return r.Label + ": " + r.Text
	}
	return fmt.Sprintf("service %s: %s: %s", r.Service, r.Label, r.Text)
}

// Result has the routes that equal the labels, unless it has Problems.
type Result struct {
	Routes   map[string][]spec.Route // by service
	Logins   map[string]string       // the content of each secret that the routes need, by name
	Files    map[string]string       // the same for those that Traefik reads from a file: its path
	Problems []Remark                // labels that aren't expressed
	Notes    []Remark                // differences, and what is left to do
}

// object is a router, a service or a middleware of Traefik.
type object struct {
	owner    *Service // nil: it is shared
	label    string   // what its labels begin with
	name     string
	settings map[string]string // by the rest of the label, in lower case
	twice    bool              // two services define it, and don't agree, or would share a route
}

// converter has the state of one call of Convert.
type converter struct {
	Input
	Result
	objects map[string]map[string]*object // by kind, like http.routers, and by name
	claims  []*claim
}

// Convert returns the routes for the labels of some services.
func Convert(in Input) Result {
	c := &converter{Input: in, objects: map[string]map[string]*object{}, Result: Result{
		Routes: map[string][]spec.Route{}, Logins: map[string]string{}, Files: map[string]string{},
	}}
	for i := range in.Services {
		c.read(&in.Services[i], in.Services[i].Labels)
	}
	c.read(nil, in.Shared)
	for _, r := range c.all("http.routers") {
		c.httpRouter(r)
	}
	for _, kind := range []string{"tcp.routers", "udp.routers"} {
		for _, r := range c.all(kind) {
			c.streamRouter(r)
		}
	}
	c.settle()
	c.collect()
	return c.Result
}

func (c *converter) all(kind string) []*object {
	return slices.SortedFunc(maps.Values(c.objects[kind]), func(a, b *object) int { return cmp.Compare(a.name, b.name) })
}

// find returns the object that a reference like auth@file names, or nil.
func (c *converter) find(kind, ref string) *object {
	name, _, _ := strings.Cut(strings.ToLower(strings.TrimSpace(ref)), "@")
	return c.objects[kind][name]
}

// read sorts labels into objects.
func (c *converter) read(s *Service, labels map[string]string) {
	for key, value := range labels {
		if strings.EqualFold(key, "traefik.enable") && !isTrue(value) && isBool(value) {
			return
		}
	}
	for _, label := range slices.Sorted(maps.Keys(labels)) {
		words := strings.SplitN(strings.ToLower(label), ".", 5)
		if words[0] != "traefik" || len(words) == 1 {
			continue
		}
		if len(words) == 5 && slices.Contains([]string{"http", "tcp", "udp", "tls"}, words[1]) {
			c.set(s, words, strings.TrimSpace(labels[label]))
		} else if s != nil && !slices.Contains([]string{"enable", "docker", "swarm", "tags"}, words[1]) &&
			!strings.HasPrefix(words[1], "constraint") {
			c.Problems = append(c.Problems, Remark{s.Name, label, "it is no label of Traefik 2 or 3"})
		}
	}
}

func (c *converter) set(s *Service, words []string, value string) {
	kind, name := words[1]+"."+words[2], words[3]
	if s == nil && words[2] != "middlewares" && kind != "tls.options" {
		return
	}
	if c.objects[kind] == nil {
		c.objects[kind] = map[string]*object{}
	}
	o := c.objects[kind][name]
	if o == nil {
		o = &object{owner: s, label: strings.Join(words[:4], "."), name: name, settings: map[string]string{}}
		c.objects[kind][name] = o
	}
	old, has := o.settings[words[4]]
	switch {
	case s == nil && o.owner != nil: // the file's own definition counts
		return
	case o.owner != s && (words[2] == "services" || has && old != value):
		o.twice = true
	}
	o.settings[words[4]] = value
}

func isTrue(value string) bool {
	return slices.Contains([]string{"true", "t", "1"}, strings.ToLower(value))
}

func isBool(value string) bool {
	return isTrue(value) || slices.Contains([]string{"false", "f", "0"}, strings.ToLower(value))
}

// list splits a label's value at commas.
func list(value string) (items []string) {
	for item := range strings.SplitSeq(value, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

func add(remarks *[]Remark, r Remark) {
	if !slices.Contains(*remarks, r) {
		*remarks = append(*remarks, r)
	}
}

// collect fills the result with the claims that are left.
func (c *converter) collect() {
	for _, cl := range c.claims {
		for _, r := range cl.problems {
			add(&c.Problems, r)
		}
		if cl.failed || cl.covered {
			continue
		}
		for _, r := range cl.notes {
			add(&c.Notes, r)
		}
		c.addRoute(cl.service, cl.route)
		maps.Copy(c.Logins, cl.logins)
		maps.Copy(c.Files, cl.files)
		if cl.auth.service != "" {
			c.addRoute(cl.auth.service, cl.auth.route)
		}
	}
}

func (c *converter) addRoute(service string, r spec.Route) {
	if !slices.ContainsFunc(c.Routes[service], func(o spec.Route) bool { return o.Name() == r.Name() }) {
		c.Routes[service] = append(c.Routes[service], r)
	}
}
