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

	"github.com/shoalnet/shoal/internal/feature/routes/routeopt"
)

// maxAuthBody limits the page with which an auth service refuses a request.
const maxAuthBody = 1 << 20

// basicAuth reports whether the request has the password of one of the route's users, and answers it otherwise.
func (x *exchange) basicAuth() bool {
	o := x.route.options
	if o.BasicAuth == "" {
		return true
	}
	users := x.certs.users(x.route.Host, o.BasicAuth)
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
		x.added = append(x.added, routeopt.Header{Name: o.UserHeader, Value: name})
	}
	return true
}

// forwardAuth reports whether the route's auth service admits the request. Otherwise the client gets that service's
// response, or an error.
func (x *exchange) forwardAuth() bool {
	o := x.route.options
	if o.ForwardAuth == "" {
		return true
	}
	var answer recorded
	if x.err = x.ask(&answer); x.err != nil {
		x.reply(http.StatusServiceUnavailable, "the route's auth service doesn't respond")
		return false
	}
	if answer.status >= http.StatusMultipleChoices {
		x.leaveBody()
		_ = x.relay(&http.Response{StatusCode: answer.status, Header: answer.header,
			ContentLength: int64(answer.body.Len()), Body: io.NopCloser(&answer.body)}, true) // it fails if the client has left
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

// ask sends the auth service a GET with the request's headers. It goes to the replicas of that service's route, past
// the route's own rules for clients.
func (x *exchange) ask(answer *recorded) error {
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
	q.route, q.port, q.client, q.secure = to, to.Port, x.client, x.secure
	q.authority, q.target, q.sendTarget = host, target, target
	q.added = []routeopt.Header{{Name: "X-Forwarded-Method", Value: x.r.Method}, {Name: "X-Forwarded-Uri", Value: x.target}}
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
