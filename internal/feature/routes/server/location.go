package server

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routing"
)

// rewriteLocation translates a replica's Location header to the URL that the client must use, if the route has the
// option rewrite-location. It reverses the route's changes of the request. Relative paths and other sites stay unchanged.
func (x *exchange) rewriteLocation(h http.Header) {
	o, to := x.route.options, h.Get("Location")
	if o == nil || !o.RewriteLocation || x.asks || to == "" {
		return
	}
	site, rest, ours := x.splitLocation(to)
	if !ours {
		return
	}
	end := strings.IndexAny(rest+"?", "?#")
	path, found := routing.CutPrefix(rest[:end], o.AddPrefix)
	// CutPrefix also cuts within a segment, and then adds a slash.
	if !found || !strings.HasSuffix(rest[:end], path) {
		return // no request of this route leads to that path
	}
	path = "/" + strings.TrimLeft(path, `/\`) // browsers read two slashes as the start of a host
	asked, _ := splitTarget(x.target)
	if _, stripped := routing.CutPrefix(asked, o.StripPrefix); stripped {
		path = encodePath(o.StripPrefix) + path
	}
	h.Set("Location", site+path+rest[end:])
}

// splitLocation returns the client's scheme and host if a Location has a host, and the text after that host. ours is
// false for a relative path, and for another site.
func (x *exchange) splitLocation(to string) (site, rest string, ours bool) {
	if to[0] == '/' && !strings.HasPrefix(to, "//") {
		return "", to, true
	}
	u, err := url.Parse(to)
	if err != nil || u.User != nil || u.Scheme != "" && u.Scheme != "http" && u.Scheme != "https" {
		return "", "", false
	}
	// Many servers add the port on which they listen.
	withoutPort := strings.TrimSuffix(u.Host, ":"+strconv.Itoa(int(x.port)))
	sent := url.URL{Host: x.authority}
	if u.Host == "" || !strings.EqualFold(u.Host, x.asked) && !strings.EqualFold(u.Host, x.authority) &&
		!strings.EqualFold(withoutPort, sent.Hostname()) {
		return "", "", false
	}
	site = "http://" + x.asked
	if x.secure || u.Scheme == "https" {
		site = "https://" + x.asked
	}
	_, rest, _ = strings.Cut(to, "//")
	return site, rest[strings.IndexAny(rest+"/", "/?#"):], true
}
