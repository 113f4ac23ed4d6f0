// Package routing selects the route of an HTTP request, and lists the ports that routes lead to. The proxy and the
// packages that predict its behaviour share it.
package routing

import (
	"errors"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routeopt"
)

// Hosts has routes of any type by host name or wildcard. The cost of a change doesn't depend on the number of routes.
type Hosts[R any] map[string]*host[R]

// AnyHost stands for the hosts that have no route of their own.
const AnyHost = "*"

// host has the routes of a host name or wildcard.
type host[R any] struct {
	paths map[string]*R
	match map[string]string // the option match, by path
	// partial has the lengths of paths with that match, and longest is at least that of the longest path. They bound
	// the work for a request with a long path.
	partial map[int]bool
	longest int
	guards  map[string][]string // the paths of guarded routes, by their spelling in one case
}

var errAmbiguous = errors.New("the path has dot segments or separators that could lead to another route")

// Add sets the route of a host and a path. match is its routeopt.Options.Match.
func (hs Hosts[R]) Add(name, path, match string, r *R) {
	h := hs[name]
	if h == nil {
		h = &host[R]{paths: map[string]*R{}}
		hs[name] = h
	}
	h.paths[path], h.longest = r, max(h.longest, len(path))
	h.unguard(path)
	if delete(h.match, path); match == "" {
		return
	}
	if h.match == nil {
		h.match, h.partial = map[string]string{}, map[int]bool{}
	}
	if h.match[path] = match; match == routeopt.Partial {
		h.partial[len(path)] = true
	}
}

// Remove removes the route of a host and a path.
func (hs Hosts[R]) Remove(name, path string) {
	if h := hs[name]; h != nil {
		delete(h.match, path)
		h.unguard(path)
		if delete(h.paths, path); len(h.paths) == 0 {
			delete(hs, name)
		}
	}
}

// Find returns the route for a host and an encoded path, or nil. It fails if servers could read the path as that of
// another route.
func (hs Hosts[R]) Find(name, rawPath string) (*R, error) {
	r, err := hs.FindAt(name, rawPath)
	if r == nil && err == nil {
		r, err = hs.FindAt(WildcardOf(name), rawPath)
	}
	if r == nil && err == nil {
		return hs.FindAt(AnyHost, rawPath)
	}
	return r, err
}

// FindAt is Find among the routes that have exactly this host.
func (hs Hosts[R]) FindAt(name, rawPath string) (*R, error) {
	h := hs[name]
	if h == nil {
		return nil, nil
	}
	if len(h.paths) == 1 && len(h.match) == 0 && h.paths[""] != nil {
		return h.paths[""], nil // all paths lead to one service
	}
	strict, loose, ok := readings(rawPath)
	r := h.longestMatch(strict)
	if !ok || loose != strict && h.longestMatch(loose) != r {
		return nil, errAmbiguous
	}
	return r, nil
}

// First returns a route of exactly this host for which ok is true, or nil.
func (hs Hosts[R]) First(name string, ok func(*R) bool) *R {
	if h := hs[name]; h != nil {
		for _, r := range h.paths {
			if ok(r) {
				return r
			}
		}
	}
	return nil
}

// longestMatch returns the route with the longest path that matches.
func (h *host[R]) longestMatch(path string) *R { return h.matchUpTo(path, len(path)) }

// matchUpTo is longestMatch among the routes whose paths have so many bytes at most.
func (h *host[R]) matchUpTo(path string, most int) *R {
	for n := min(most, h.longest); n >= 0; n-- {
		if n < len(path) && path[n] != '/' && (len(h.partial) == 0 || !h.partial[n]) {
			continue
		}
		if r := h.paths[path[:n]]; r != nil && Covers(path[:n], h.match[path[:n]], path) {
			return r
		}
	}
	return nil
}

// Covers reports whether a route with a path and a match is for the decoded path of a request.
func Covers(prefix, match, path string) bool {
	rest, ok := strings.CutPrefix(path, prefix)
	switch match {
	case routeopt.Exact:
		return ok && (rest == "" || path == "/" && prefix == "")
	case routeopt.Below:
		return ok && strings.HasPrefix(rest, "/")
	case routeopt.Partial:
		return ok
	}
	return ok && (rest == "" || rest[0] == '/')
}
