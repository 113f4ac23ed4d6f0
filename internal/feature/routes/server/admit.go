package server

import (
	"crypto/tls"
	"math"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/internal/model/routeopt"
)

// maxLimited is how many clients the limits of rate remember, for all routes together.
const maxLimited = 200000

// passesGuards reports whether the request would get past the other routes that a server may read its path as. Otherwise
// it has the answer of such a route.
func (x *exchange) passesGuards(path string) bool {
	own, from := x.route, x.origin
	var guards []*route
	guards, x.guarded = x.table.guards(x.host, path, own)
	for _, x.route = range guards {
		if !x.allowed() || !x.withinRate() || x.preflight() || !x.basicAuth() || !x.forwardAuth() || !x.withinSize() {
			return false
		}
		x.origin, x.added = from, nil
	}
	x.route = own
	return true
}

// admit applies the route's rules and options in their documented order. It answers the request and returns false
// unless a replica is to get it.
func (x *exchange) admit() bool {
	switch {
	case !x.allowed():
		return false
	case x.route.options.HTTPPort != 0:
		x.port = uint16(x.route.options.HTTPPort)
		return true
	}
	return x.route.Options == "" ||
		x.withinRate() && !x.redirect() && !x.preflight() && x.basicAuth() && x.forwardAuth() && x.withinSize() && x.rewrite()
}

// allowed reports whether the route is for this client and its kind of connection, and answers the request otherwise.
func (x *exchange) allowed() bool {
	o := x.route.options
	if o == nil {
		x.reply(http.StatusServiceUnavailable, "this version of the proxy can't read the route's options")
		return false
	}
	x.trust(o.Trust)
	switch status := x.refusal(); {
	case status == http.StatusNotFound:
		x.route = nil
		x.reply(status, noRoute)
	case status != 0:
		x.reply(status, "the service doesn't allow this client")
	case o.Passthrough && x.r.TLS != nil: // the client has reused its connection to another host
		x.reply(http.StatusMisdirectedRequest, "this host needs a connection of its own")
	case o.HTTPPort != 0:
		return true
	case !x.secure && !x.route.HTTP || o.Passthrough:
		host, _ := hostOf(x.asked)
		x.w.Header().Set("Location", "https://"+host+x.target)
		x.reply(http.StatusPermanentRedirect, "use HTTPS")
	case o.MinTLS != "" && x.r.TLS != nil && x.r.TLS.Version < tls.VersionTLS13:
		x.reply(http.StatusForbidden, "this page needs TLS 1.3")
	default:
		return x.certified() && x.plainlyEncoded()
	}
	return false
}

// plainlyEncoded reports whether the path has none of the escapes that the route rejects, and answers the request otherwise.
func (x *exchange) plainlyEncoded() bool {
	for _, name := range x.route.options.RejectEncoded {
		if path, _ := splitTarget(x.target); strings.Contains(strings.ToUpper(path), routeopt.Escapes[name]) {
			x.reply(http.StatusBadRequest, "the route rejects paths with "+routeopt.Escapes[name])
			return false
		}
	}
	return true
}

// refusal returns 404 if the route isn't served at the connection's address, 403 if not to this client, or else 0.
func (x *exchange) refusal() int {
	o, client := x.route.options, x.settings.Ruled(x.client)
	switch {
	case !x.route.servedAt(x.peer.local.Addr(), x.settings):
		return http.StatusNotFound
	case len(o.Allow) > 0 && !wire.Contains(o.Allow, client):
		return http.StatusForbidden
	case !o.Redirects() && !x.route.svc.now.Load().Allows(client, x.route.Port):
		return http.StatusForbidden
	}
	return 0
}

// limited identifies a client of a route with a limit of rate. One machine usually has a whole /64 of IPv6.
type limited struct {
	route  *route
	client netip.Prefix
}

func (x *exchange) withinRate() bool {
	o := x.route.options
	if o.Rate.Count == 0 {
		return true
	}
	client, _ := x.client.Prefix(min(x.client.BitLen(), 64)) // the length is valid
	each := o.Rate.Per.Seconds() / float64(o.Rate.Count)
	limiter, ok := x.rates.Get(limited{x.route, client})
	if !ok {
		burst := o.Burst
		if burst == 0 {
			burst = o.Rate.Count
		}
		limiter = rate.NewLimiter(rate.Limit(1/each), burst)
		if other, raced, _ := x.rates.PeekOrAdd(limited{x.route, client}, limiter); raced {
			limiter = other
		}
	}
	if now := time.Now(); !limiter.AllowN(now, 1) {
		x.w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil((1-limiter.TokensAt(now))*each))))
		x.reply(http.StatusTooManyRequests, "too many requests")
		return false
	}
	return true
}

func (x *exchange) withinSize() bool {
	if most := x.route.options.MaxBody; most > 0 && x.r.ContentLength > most {
		x.reply(http.StatusRequestEntityTooLarge, errLargeBody.Error())
		return false
	}
	return true
}
