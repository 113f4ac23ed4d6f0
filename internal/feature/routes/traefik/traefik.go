// Package traefik turns the labels of Traefik 2 and 3 into routes. It is pure.
//
// It never returns a route that is more open than Traefik. It reads Traefik's own settings (static.go), and the objects that
// its providers have (objects.go). Each router becomes claims for a host, a path and an entrypoint (router.go). What isn't
// understood on the way leaves the claim out. overlap.go then compares who gets each kind of request, in Traefik and by the
// routes, and leaves out the routes that differ.
package traefik

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// Service is a service of a stack file.
type Service struct {
	Name            string
	Labels          map[string]string // of the service, which Traefik reads in a swarm
	ContainerLabels map[string]string
	Ports           []uint16 // that the file exposes or publishes
	Checked         bool     // it has a health check
	Foreign         bool     // it is of another stack, and gets no routes
}

// Input is what to convert. The zero value is empty.
type Input struct {
	Services []Service
	// Entrypoints tells for entrypoints of port 80 or 443 whether they are for HTTPS.
	Entrypoints map[string]bool

	secrets []string // that the stack file defines
	proxies []proxyService
	static  *settings  // nil: Traefik's own settings aren't known
	dynamic []settings // the files of the provider file
	unread  []Remark   // what may reach any router, and can't be read
	stray   []string   // files of the provider that also have a table providers
	ignored []Remark   // settings in given files that Traefik doesn't read
	read    ReadFunc   // nil: no files can be read
}

// Remark is about a label or a setting, or about all with that beginning.
type Remark struct{ Service, Label, Text string }

func (r Remark) String() string {
	if r.Service == "" {
		return r.Label + ": " + r.Text
	}
	return fmt.Sprintf("service %s: %s: %s", r.Service, r.Label, r.Text)
}

// Result has the routes that equal the labels, unless it has Problems.
type Result struct {
	Routes   map[string][]spec.Route // by service; one without a port and without a redirect takes its image's
	Logins   map[string]string       // the content of each secret that the routes need, by name
	Files    map[string]string       // the same for those that Traefik reads from a file: its path
	CAs      map[string]string       // like Logins, for client-ca
	Problems []Remark                // labels that aren't expressed
	Notes    []Remark                // differences, and what is left to do
}

// converter has the state of one call of Convert.
type converter struct {
	Input
	Result
	proxy   proxy
	objects map[objectKey]*object
	ordered []*object
	own     map[string]bool // names of the services that get routes
	claims  []*claim
	users   map[string]string   // what each secret of basic auth stands for, by its name
	cas     map[string]fileBlob // the secrets of client-ca, by name
	said    map[Remark]bool
}

// Convert returns the routes for the labels of some services.
func Convert(in Input) Result {
	c := &converter{Input: in, objects: map[objectKey]*object{}, own: map[string]bool{}, said: map[Remark]bool{},
		users: map[string]string{}, cas: map[string]fileBlob{}, Result: Result{
			Routes: map[string][]spec.Route{}, Logins: map[string]string{}, Files: map[string]string{}, CAs: map[string]string{},
		}}
	c.readProxy()
	for i, s := range in.Services {
		c.own[s.Name] = c.own[s.Name] || !s.Foreign
		c.readService(&in.Services[i])
	}
	for _, file := range in.dynamic {
		c.readFile(file)
	}
	for _, o := range c.ordered {
		switch o.kind {
		case "http.routers":
			c.httpRouter(o)
		case "tcp.routers", "udp.routers":
			c.streamRouter(o)
		}
	}
	c.settleTLS()
	c.settle()
	c.collect()
	c.waive()
	return c.Result
}

// waive names the guards that routes lack, because a router of Traefik has only its own middlewares.
func (c *converter) waive() {
	var all []routing.Entry
	for service, routes := range c.Routes {
		all = append(all, routing.Served(service, routes)...)
	}
	waivers := routing.Waivers(all)
	for service, routes := range c.Routes {
		c.Routes[service] = routing.Waive(routes, waivers)
	}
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

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func (c *converter) add(to *[]Remark, remarks ...Remark) {
	for _, r := range remarks {
		if !c.said[r] {
			c.said[r], *to = true, append(*to, r)
		}
	}
}

// collect fills the result with the claims that are left.
func (c *converter) collect() {
	wanted, added := false, map[string]bool{}
	addRoute := func(service string, r spec.Route) {
		if !added[r.Name()] {
			added[r.Name()], c.Routes[service] = true, append(c.Routes[service], r)
		}
	}
	for _, cl := range c.claims {
		if cl.idle {
			continue
		}
		wanted = true
		if c.add(&c.Problems, cl.problems...); cl.failed || len(c.proxy.doubts) > 0 {
			continue
		}
		c.add(&c.Notes, cl.notes...)
		addRoute(cl.service, cl.route)
		maps.Copy(c.Logins, cl.logins)
		maps.Copy(c.Files, cl.files)
		c.collectCAs(cl)
		if cl.auth.service != "" {
			addRoute(cl.auth.service, cl.auth.route)
		}
	}
	c.add(&c.Notes, c.ignored...)
	if wanted {
		c.add(&c.Problems, c.proxy.doubts...)
		c.add(&c.Notes, c.proxy.notes...)
	}
}
