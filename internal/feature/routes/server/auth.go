package server

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
)

// maxAuthBody limits the page with which an auth service refuses a request.
const maxAuthBody = 1 << 20

// maxResolutions limits the further questions that one request can cost an auth service.
const maxResolutions = 4

// basicAuth reports whether the request has the password of one of the route's users, and answers it otherwise.
func (x *exchange) basicAuth() bool {
	o := x.route.options
	if o.BasicAuth == "" || x.passesAsPreflight() {
		return true
	}
	users := x.certs.login(x.route.Host, o.BasicAuth).users
	if users == nil {
		x.reply(http.StatusServiceUnavailable, "the proxy doesn't have the route's users yet")
		return false
	}
	name, password, given := x.r.BasicAuth()
	if !given || !users.Match(x.r.Context(), name, password) {
		x.w.Header().Set("Www-Authenticate", `Basic realm="restricted", charset="UTF-8"`)
		x.reply(http.StatusUnauthorized, "this page needs a user name and a password")
		return false
	}
	if o.UserHeader != "" {
		x.added = append(x.added, routeopt.Header{Name: o.UserHeader, Value: asHeaderValue(name)})
	}
	return true
}

// forwardAuth reports whether the route's auth service admits the request. Otherwise the client gets that service's
// response, or an error.
func (x *exchange) forwardAuth() bool {
	o := x.route.options
	if o.ForwardAuth == "" || x.passesAsPreflight() {
		return true
	}
	// The replica may resolve the path or not, so the auth service must admit each outcome.
	path, query := splitTarget(x.target)
	others := routing.Resolutions(path)
	if len(others) > maxResolutions {
		x.reply(http.StatusBadRequest, "servers could resolve the path's dot segments in too many ways")
		return false
	}
	for _, other := range others {
		if !x.admitted(other+query, &recorded{}) {
			return false
		}
	}
	var answer recorded
	if !x.admitted(x.target, &answer) {
		return false
	}
	for name, values := range answer.header {
		if slices.ContainsFunc(o.AuthHeaders, func(pattern string) bool { return namesHeader(pattern, name) }) &&
			name != "Content-Length" && name != "Trailer" && name != "Host" {
			for _, v := range values {
				x.added = append(x.added, routeopt.Header{Name: name, Value: v})
			}
		}
	}
	return true
}

// admitted asks the auth service about a path and query. Unless it admits them, the client has its response.
func (x *exchange) admitted(uri string, answer *recorded) bool {
	if x.err = x.ask(uri, answer); x.err != nil {
		x.reply(http.StatusServiceUnavailable, "the route's auth service doesn't respond")
		return false
	}
	if answer.status >= http.StatusMultipleChoices {
		x.leaveBody()
		x.placeLocation(answer.header)
		_ = x.relay(&http.Response{StatusCode: answer.status, Header: answer.header,
			ContentLength: int64(answer.body.Len()), Body: io.NopCloser(&answer.body)}, true) // it fails if the client has left
		return false
	}
	x.renewed = append(x.renewed, answer.header["Set-Cookie"]...)
	return true
}

// passRenewed gives a response the cookies that the auth service has set while it admitted the request.
func (x *exchange) passRenewed(h http.Header) {
	if len(x.renewed) > 0 {
		h["Set-Cookie"] = slices.Concat(x.renewed, h["Set-Cookie"])
	}
}

// placeLocation has a redirect without a host lead to the auth service's public route. It stays as it is if the client's
// host has a route for that path which doesn't ask the auth service again.
func (x *exchange) placeLocation(h http.Header) {
	to, err := url.Parse(h.Get("Location"))
	if err != nil || to.Host != "" || to.Scheme != "" || to.Path == "" {
		return
	}
	base, _ := url.Parse(x.route.options.ForwardAuth) // the option is checked
	to = base.ResolveReference(to)
	host, _ := x.route.options.AuthRoute()
	here, _ := x.table.find(x.host, to.EscapedPath())
	there := x.table.findAt(host, to.EscapedPath())
	if there != nil && there.options != nil && !there.options.Internal && (here == nil || here == x.route) {
		h.Set("Location", to.String())
	}
}

// forAuth returns the headers that tell the auth service of a request. It gets the client's own credentials.
func (x *exchange) forAuth(uri string) []routeopt.Header {
	out := []routeopt.Header{{Name: "X-Forwarded-Method", Value: x.r.Method}, {Name: "X-Forwarded-Uri", Value: uri}}
	for _, h := range x.route.options.RequestHeaders {
		if h.Value != "" && !slices.Contains([]string{"Authorization", "Cookie", "Host", out[0].Name, out[1].Name}, h.Name) {
			out = append(out, h)
		}
	}
	return out
}

// ask sends the auth service a GET with the request's headers. It goes to the replicas of that service's route, past
// the route's own rules for clients.
func (x *exchange) ask(uri string, answer *recorded) error {
	host, target := x.route.options.AuthRoute()
	path, _ := splitTarget(target)
	to := x.table.findAt(host, path)
	if to == nil || to.options == nil || to.options.Redirects() || to.options.Passthrough {
		return errors.New("no route leads to the auth service " + host + path)
	}
	ctx, cancel := context.WithTimeout(x.r.Context(), x.cfg.Limits.Auth)
	defer cancel()
	r := &http.Request{Method: http.MethodGet, URL: &url.URL{}, Host: x.r.Host, Header: http.Header{}}
	for name, values := range x.r.Header {
		if !x.route.replaces(name) || name == "Authorization" || name == "Cookie" {
			r.Header[name] = values
		}
	}
	q := x.newExchange(x.peer, r.WithContext(ctx))
	q.w, q.control, q.asks = answer, *http.NewResponseController(answer), true
	q.route, q.port, q.origin = to, to.Port, x.origin
	// A CDN passes on a client's X-Forwarded-Host, which must not choose the auth service's rules for another site.
	if asked, _ := hostOf(x.asked); asked != x.host && x.table.serves(asked) {
		q.asked = x.r.Host
	}
	q.authority, q.target, q.sendTarget = host, target, target
	q.added = slices.DeleteFunc(x.forAuth(uri), func(h routeopt.Header) bool { return to.replaces(h.Name) })
	if q.rewrite() && !q.tryReplicas() {
		return errors.Join(errors.New("the auth service "+host+" has no replica that responds"), q.err)
	}
	return q.err
}

// namesHeader reports whether a pattern of the option auth-header stands for a header in any spelling.
func namesHeader(pattern, name string) bool {
	prefix, open := strings.CutSuffix(pattern, "*")
	if len(name) < len(prefix) || !open && len(name) > len(prefix) {
		return false
	}
	for i := range len(prefix) {
		if plainByte(prefix[i]) != plainByte(name[i]) {
			return false
		}
	}
	return true
}

// recorded is the response of an auth service.
type recorded struct {
	status int
	header http.Header
	body   bytes.Buffer
}

func (r *recorded) Header() http.Header {
	if r.header == nil {
		r.header = http.Header{}
	}
	return r.header
}

func (r *recorded) WriteHeader(status int) { r.status = status }

func (r *recorded) Write(p []byte) (int, error) {
	if r.body.Len()+len(p) > maxAuthBody {
		return 0, errors.New("the auth service's response is too large")
	}
	return r.body.Write(p)
}
