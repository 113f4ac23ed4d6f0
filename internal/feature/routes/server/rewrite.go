package server

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
)

// splitTarget returns the path of a request, and its query with the question mark.
func splitTarget(target string) (path, query string) {
	path, _, _ = strings.Cut(target, "?")
	return path, target[len(path):]
}

func encodePath(path string) string { return (&url.URL{Path: path}).EscapedPath() }

// redirect answers the request of a route that redirects, and reports whether it has.
func (x *exchange) redirect() bool {
	o := x.route.options
	if !o.Redirects() {
		return x.redirectRoot()
	}
	to := o.RedirectTo
	if to == "" {
		path, query := splitTarget(x.target)
		rest, _ := routing.CutPrefix(path, x.route.Path)
		if to = o.Redirect; rest != "" {
			to = strings.TrimSuffix(to, "/") + rest
		}
		if to += query; to[0] == '/' {
			to = "/" + strings.TrimLeft(to, `/\`) // browsers read two slashes as the start of a host
		}
	}
	x.w.Header().Set("Location", to)
	x.reply(cmp.Or(o.RedirectStatus, http.StatusPermanentRedirect), "this page has moved")
	return true
}

// redirectRoot answers a request for the route's path itself if that has an app-root, and reports whether it has.
func (x *exchange) redirectRoot() bool {
	to := x.route.options.AppRoot
	if to == "" {
		return false
	}
	path, query := splitTarget(x.target)
	if rest, found := routing.CutPrefix(path, cmp.Or(x.route.Path, "/")); !found || rest != "" {
		return false
	}
	if !strings.ContainsAny(to, "?#") {
		to += query
	}
	x.w.Header().Set("Location", to)
	x.reply(cmp.Or(x.route.options.RedirectStatus, http.StatusFound), "this page has moved")
	return true
}

// preflight answers a browser's question about CORS, and reports whether the request is one. It has no credentials.
func (x *exchange) preflight() bool {
	if len(x.route.options.CORS) == 0 || !isPreflight(x.r) {
		return false
	}
	x.write(http.StatusOK, "")
	return true
}

// rewrite changes the request's path and host as the route says. It returns false if it has refused the request.
func (x *exchange) rewrite() bool {
	o := x.route.options
	for _, h := range o.RequestHeaders {
		if h.Name == "Host" {
			x.authority = h.Value
		} else if h.Value != "" {
			x.added = append(x.added, h)
		}
	}
	if o.StripPrefix == "" && o.AddPrefix == "" {
		return true
	}
	path, query := splitTarget(x.target)
	if rest, found := routing.CutPrefix(path, o.StripPrefix); found && o.StripPrefix != "" {
		if path = rest; !x.route.replaces("X-Forwarded-Prefix") {
			x.added = append(x.added, routeopt.Header{Name: "X-Forwarded-Prefix", Value: encodePath(o.StripPrefix)})
		}
	}
	if routing.Climbs(path) {
		x.reply(http.StatusBadRequest, "the path has dot segments that could lead out of the route's prefix")
		return false
	}
	x.sendTarget = encodePath(o.AddPrefix) + cmp.Or(path, "/") + query
	return true
}

// decorate gives a response the headers of the route's options.
func (x *exchange) decorate(h http.Header) {
	o := x.route.options
	if o == nil {
		return
	}
	for _, set := range o.ResponseHeaders {
		if set.Value == "" || set.Name != "Set-Cookie" {
			h[set.Name] = nil // which also keeps net/http from adding its own
		}
	}
	for _, set := range o.ResponseHeaders {
		if set.Value != "" {
			h[set.Name] = append(h[set.Name], set.Value)
		}
	}
	if len(o.CORS) == 0 {
		return
	}
	const allowed = "Access-Control-Allow-Origin"
	h.Add("Vary", "Origin")
	switch origin := x.r.Header.Get("Origin"); {
	case slices.Contains(o.CORS, strings.ToLower(origin)):
		h.Set(allowed, origin)
	case slices.Contains(o.CORS, "*"):
		h.Set(allowed, "*")
	default:
		h.Del(allowed)
	}
}
