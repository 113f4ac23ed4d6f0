package server

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/feature/routes/wire"
)

// origin is where a client has sent its request, as a proxy in front tells it.
type origin struct {
	client    netip.Addr
	secure    bool   // it has used TLS
	asked     string // the host, perhaps with a port
	askedPort string // of the PROXY header
	toldPort  string // of X-Forwarded-Port
}

// origin returns what the connection and a request's host tell of the client.
func (p *peer) origin(settings *wire.Settings, host string, withTLS bool) origin {
	o := origin{client: settings.Client(p.source.Addr()), secure: withTLS || p.endedTLS, asked: host}
	if p.frontPort != 0 {
		o.askedPort = strconv.Itoa(int(p.frontPort))
	}
	return o
}

// forwardedPort returns the port that the client has connected to.
func (o origin) forwardedPort() string {
	if o.toldPort != "" {
		return o.toldPort
	}
	if strings.Contains(o.asked, ":") {
		if _, port, _ := net.SplitHostPort(o.asked); isPort(port) {
			return port
		}
	}
	if o.secure {
		return cmp.Or(o.askedPort, "443")
	}
	return cmp.Or(o.askedPort, "80")
}

func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0
}

// lastOf returns the last item of a header, which is that of the nearest proxy.
func lastOf(values []string) string {
	if len(values) == 0 {
		return ""
	}
	last := values[len(values)-1]
	return strings.TrimSpace(last[strings.LastIndexByte(last, ',')+1:])
}

// trust takes the origin from the headers of a trusted proxy. Each proxy appends its own client to
// X-Forwarded-For, so the last address that isn't trusted is the first that a client can't have forged.
func (x *exchange) trust(more []netip.Prefix) {
	trusted := func(a netip.Addr) bool { return x.settings.Trusts(a) || wire.Contains(more, a) }
	if !trusted(x.client) {
		return
	}
	h := x.r.Header
	for _, text := range slices.Backward(strings.Split(strings.Join(h["X-Forwarded-For"], ","), ",")) {
		text = strings.TrimSpace(text)
		if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") { // IPv6 without a port
			text = text[1 : len(text)-1]
		}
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
	if host, ok := hostOf(lastOf(h["X-Forwarded-Host"])); ok && host != "" {
		x.asked = lastOf(h["X-Forwarded-Host"])
	}
	if h["X-Forwarded-Proto"] != nil {
		x.askedPort = "" // the PROXY header is of the last hop only
	}
	if port := lastOf(h["X-Forwarded-Port"]); isPort(port) {
		x.toldPort = port
	}
	switch strings.ToLower(lastOf(h["X-Forwarded-Proto"])) {
	case "https", "wss":
		x.secure = true
	case "http", "ws":
		x.secure = false
	}
}
