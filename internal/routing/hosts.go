// Package routing selects the route of an HTTP request, and lists the ports that routes lead to. The proxy and the
// packages that predict its behaviour share it.
package routing

import (
	"errors"
	"strings"
)

// Hosts has routes of any type by host name or wildcard. The cost of a change doesn't depend on the number of routes.
type Hosts[R any] map[string]*host[R]

// host has the routes of a host name or wildcard.
type host[R any] struct {
	paths map[string]*R
	// longest is at least the length of the longest path. It bounds the work for a request with a long path.
	longest int
}

var errAmbiguous = errors.New("the path has dot segments or separators that could lead to another route")

// Add sets the route of a host and a path.
func (hs Hosts[R]) Add(name, path string, r *R) {
	h := hs[name]
	if h == nil {
		h = &host[R]{paths: map[string]*R{}}
		hs[name] = h
	}
	h.paths[path], h.longest = r, max(h.longest, len(path))
}

// Remove removes the route of a host and a path.
func (hs Hosts[R]) Remove(name, path string) {
	if h := hs[name]; h != nil {
		if delete(h.paths, path); len(h.paths) == 0 {
			delete(hs, name)
		}
	}
}

// Find returns the route for a host and an encoded path, or nil. It fails if servers could read the path as that of
// another route.
func (hs Hosts[R]) Find(name, rawPath string) (*R, error) {
	r, err := hs[name].find(rawPath)
	if r == nil && err == nil {
		return hs[WildcardOf(name)].find(rawPath)
	}
	return r, err
}

func (h *host[R]) find(rawPath string) (*R, error) {
	if h == nil {
		return nil, nil
	}
	if len(h.paths) == 1 && h.paths[""] != nil {
		return h.paths[""], nil // all paths lead to one service
	}
	strict, loose, ok := readings(rawPath)
	r := h.match(strict)
	if !ok || loose != strict && h.match(loose) != r {
		return nil, errAmbiguous
	}
	return r, nil
}

// match returns the route with the longest prefix of a path.
func (h *host[R]) match(path string) *R {
	if len(path) > h.longest {
		path = path[:max(0, strings.LastIndexByte(path[:h.longest+1], '/'))]
	}
	for {
		if r := h.paths[path]; r != nil || path == "" {
			return r
		}
		path = path[:max(0, strings.LastIndexByte(path, '/'))]
	}
}
