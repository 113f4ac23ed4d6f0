package server

import (
	"crypto/tls"
	"math"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/shoalnet/shoal/internal/feature/routes/wire"
)

// maxLimited is how many clients the limits of rate remember, for all routes together.
const maxLimited = 200000

// admit applies the route's rules and options in their documented order. It answers the request and returns false
// unless a replica is to get it.
func (x *exchange) admit() bool {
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
		x.port = uint16(o.HTTPPort)
		return true
	case !x.secure && !x.route.HTTP || o.Passthrough:
		x.w.Header().Set("Location", "https://"+x.host+x.target)
		x.reply(http.StatusPermanentRedirect, "use HTTPS")
	case o.MinTLS != "" && x.r.TLS != nil && x.r.TLS.Version < tls.VersionTLS13:
		x.reply(http.StatusForbidden, "this page needs TLS 1.3")
	default:
		return x.route.Options == "" ||
			x.withinRate() && !x.redirect() && !x.preflight() && x.basicAuth() && x.forwardAuth() && x.withinSize() && x.rewrite()
	}
	return false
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

// trust takes the client and its protocol from the headers of a trusted proxy. Each proxy appends its own client to
// X-Forwarded-For, so the last address that isn't trusted is the first that a client can't have forged.
func (x *exchange) trust(more []netip.Prefix) {
	trusted := func(a netip.Addr) bool { return x.settings.Trusts(a) || wire.Contains(more, a) }
	if !trusted(x.client) {
		return
	}
	h := x.r.Header
	for _, text := range slices.Backward(strings.Split(strings.Join(h["X-Forwarded-For"], ","), ",")) {
		text = strings.TrimSpace(text)
		a, err := netip.ParseAddr(text)
		if withPort, notThat := netip.ParseAddrPort(text); notThat == nil {
			a, err = withPort.Addr(), nil
		}
		if err != nil {
			break
		}
		// Loopback stands for the node's own programs.
		if a = a.Unmap().WithZone(""); a.IsLoopback() {
			break
		}
		if x.client = a; !trusted(a) {
			break
		}
	}
	protos := strings.Join(h["X-Forwarded-Proto"], ",")
	switch strings.ToLower(strings.TrimSpace(protos[strings.LastIndexByte(protos, ',')+1:])) {
	case "https", "wss":
		x.secure = true
	case "http", "ws":
		x.secure = false
	}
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
