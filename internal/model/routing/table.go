package routing

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// Entry is a route with the name of its service, or a closed path.
type Entry struct {
	spec.Route
	Service string // empty: the path is closed
	closed  string // spec.ClosedPath.Guards
}

// Served returns the entries of a service's routes.
func Served(service string, routes []spec.Route) []Entry {
	out := make([]Entry, len(routes))
	for i, r := range routes {
		out[i] = Entry{Route: r, Service: service}
	}
	return out
}

// Closed returns the entries of closed paths. Their routes are those that the proxy gets, and answers with 404.
func Closed(paths []spec.ClosedPath) []Entry {
	out := make([]Entry, len(paths))
	for i, c := range paths {
		out[i] = Entry{Route: spec.Route{Host: c.Host, Path: c.Path, HTTP: c.HTTP, Options: "internal"}, closed: c.Guards}
		if c.Match != "" {
			out[i].Options = "match=" + c.Match + ",internal"
		}
	}
	return out
}

// table finds the entries that cover a request. Of entries with one name, the last counts.
type table struct {
	hosts  Hosts[tableEntry]
	byName map[string]*tableEntry
	paths  map[string][]string // by host
}

// tableEntry reads the options of an entry when they are first needed.
type tableEntry struct {
	Entry
	read   bool
	guards []string
	shut   bool // no client reaches a replica by it
}

func newTable(entries []Entry) *table {
	t := &table{Hosts[tableEntry]{}, make(map[string]*tableEntry, len(entries)), map[string][]string{}}
	for _, e := range entries {
		entry := &tableEntry{Entry: e}
		t.hosts.Add(e.Host, e.Path, matchOf(e.Route), entry)
		t.byName[e.Name()], t.paths[e.Host] = entry, append(t.paths[e.Host], e.Path)
	}
	return t
}

// matchOf returns a route's option match. It spares the parser the routes that have none.
func matchOf(r spec.Route) string {
	if !strings.Contains(r.Options, "match=") {
		return ""
	}
	return Options(r).Match
}

// has reports whether the table has an entry's route as it is, whichever service has it.
func (t *table) has(e *tableEntry) bool {
	own := t.byName[e.Name()]
	return own != nil && own.Route == e.Route && own.closed == e.closed
}

// changedHosts returns the sorted hosts whose routes differ between two tables.
func changedHosts(a, b *table) []string {
	hosts := map[string]bool{}
	for _, pair := range [][2]*table{{a, b}, {b, a}} {
		for _, e := range pair[0].byName {
			if !pair[1].has(e) {
				hosts[e.Host] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(hosts))
}

// Fallbacks returns a host, and then the hosts whose routes get the requests that its own don't match.
func Fallbacks(host string) []string {
	return slices.Compact([]string{host, cmp.Or(WildcardOf(host), host), AnyHost})
}

// covering returns the entry that gets a request, and the one that would get it otherwise. Each may be nil.
func (t *table) covering(host, path string) (first, second *tableEntry) {
	for _, name := range Fallbacks(host) {
		h := t.hosts[name]
		for longest := len(path); h != nil; longest = len(first.Path) - 1 {
			e := h.matchUpTo(path, longest)
			if e == nil {
				break
			} else if first != nil {
				return first, e
			}
			first = e
		}
	}
	return first, nil
}

// samples returns a request's path for each part of a host that the routes of some tables tell apart.
func samples(host string, tables ...*table) (paths []string) {
	for _, t := range tables {
		for _, name := range Fallbacks(host) {
			for _, path := range t.paths[name] {
				paths = append(paths, cmp.Or(path, "/"), path+"/*", cmp.Or(path, "/")+"*") // no route's path has a *
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// lost returns the guards of an entry that another lacks, if that one takes over its requests.
func (e *tableEntry) lost(to *tableEntry) []string {
	e.readOptions()
	if len(e.guards) == 0 {
		return nil
	}
	to.readOptions()
	if to.shut {
		return nil
	}
	return except(e.guards, to.guards)
}

// weakened is lost for a route that nobody has chosen for these requests. A guard that admits more clients counts as lost.
func (e *tableEntry) weakened(to *tableEntry) []string {
	lost := e.lost(to)
	to.readOptions()
	switch {
	case to.shut || len(e.guards) == 0:
		return nil
	case e.closed != "":
		return e.guards
	}
	lost = append(lost, Options(e.Route).Stricter(Options(to.Route))...)
	slices.Sort(lost)
	return slices.Compact(lost)
}

func (e *tableEntry) readOptions() {
	if e.read {
		return
	}
	o := Options(e.Route)
	e.read, e.shut = true, o.Redirects() || o.Internal
	if e.closed != "" {
		e.guards = strings.Split(e.closed, ",")
	} else if !o.Redirects() {
		e.guards = e.Guards()
	}
}

// outranks reports whether an entry gets a request that another covers too, or has the other's place.
func (e *tableEntry) outranks(o *tableEntry) bool {
	if e.Host == o.Host {
		return len(e.Path) >= len(o.Path)
	}
	return slices.Contains(Fallbacks(e.Host), o.Host)
}

func except(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}
