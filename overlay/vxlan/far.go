package vxlan

import (
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/overlay"
)

// farRoutes are a namespace's routes to endpoints on other nodes. Their objects are in the bulk of a State that all
// namespaces share.
type farRoutes struct {
	keys  map[any]bool
	twins bool // two have the same key, so that a notice doesn't tell which is left
}

// isFar reports whether a route is like those to endpoints on other nodes. vx is the index of the VXLAN device.
func isFar(r *nl.RouteFields, vx int) bool {
	return r.Dev == vx && isOurs(r) && r.Type == unix.RTN_UNICAST && r.Dst.IsSingleIP() && !r.Selects
}

func isOurs(r *nl.RouteFields) bool {
	return r.Table == unix.RT_TABLE_MAIN && r.Protocol == overlay.RouteProtocol
}

// replace takes the routes that were read.
func (f *farRoutes) replace(in *overlay.State, netns string, routes []*nl.RouteFields) {
	was := f.keys
	*f = farRoutes{keys: make(map[any]bool, len(routes))}
	for _, r := range routes {
		o := routeObject(netns, overlay.VXLANDev, r)
		key := o.Key()
		f.twins, f.keys[key] = f.twins || f.keys[key], true
		if have, _ := in.Get(key).(overlay.Route); have != o {
			in.AddBulk(o)
		}
	}
	for key := range was {
		if !f.keys[key] {
			in.Remove(key)
		}
	}
}

// follow takes a notice of one route. It returns false if that doesn't fit what is known.
func (f *farRoutes) follow(in *overlay.State, netns string, e nl.Event) bool {
	o := routeObject(netns, overlay.VXLANDev, &e.Route.RouteFields)
	key := o.Key()
	switch was := in.Get(key); {
	case f.twins, e.Gone && was != overlay.Object(o), !e.Gone && e.Replaces != (was != nil):
		return false
	case e.Gone:
		in.Remove(key)
		delete(f.keys, key)
	default:
		in.AddBulk(o)
		f.keys[key] = true
	}
	return true
}
