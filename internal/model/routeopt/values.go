package routeopt

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"net/textproto"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// entry reads and writes one field of Options.
type entry struct {
	key     string
	repeats bool
	set     func(string) error
	get     func() []string
}

const maxRequests = 1_000_000_000 // in a rate or a burst

// table returns an entry for each field. A strip-prefix without a value stands for the route's path.
func (o *Options) table(path string) []entry {
	return []entry{
		one("match", &o.Match, oneOf(Exact, Below, Partial)),
		many("address", &o.Addresses, matching(namePattern, "use the name of a floating address")),
		flag("internal", &o.Internal),
		many("trust", &o.Trust, ParseClients),
		many("allow", &o.Allow, ParseClients),
		one("min-tls", &o.MinTLS, oneOf(TLS13)),
		many("client-ca", &o.ClientCAs, matching(namePattern, "use the name of a secret with the certificates of CAs")),
		many("reject-encoded", &o.RejectEncoded, oneOf(escapeNames...)),
		one("rate", &o.Rate, parseRate),
		one("burst", &o.Burst, func(v string) (int, error) { return parseNumber(v, maxRequests) }),
		one("redirect", &o.Redirect, parseRedirect),
		one("redirect-to", &o.RedirectTo, parseLocation),
		one("app-root", &o.AppRoot, parseLocation),
		one("redirect-status", &o.RedirectStatus, parseStatus),
		many("cors", &o.CORS, parseOrigin),
		flag("pass-preflight", &o.PassPreflight),
		one("basic-auth", &o.BasicAuth, matching(namePattern, "use the name of a secret with lines of htpasswd")),
		one("user-header", &o.UserHeader, parseName),
		one("forward-auth", &o.ForwardAuth, parseAuthURL),
		many("auth-header", &o.AuthHeaders, parseName),
		one("max-body", &o.MaxBody, parseSize),
		one("strip-prefix", &o.StripPrefix, func(v string) (string, error) { return parsePrefix(cmp.Or(v, path)) }),
		one("add-prefix", &o.AddPrefix, parsePrefix),
		flag("rewrite-location", &o.RewriteLocation),
		many("request-header", &o.RequestHeaders, parseHeader),
		many("response-header", &o.ResponseHeaders, parseHeader),
		flag("compress", &o.Compress),
		one("sticky", &o.Sticky, func(v string) (string, error) {
			return matching(tokenPattern, "use the name of a cookie")(cmp.Or(v, DefaultCookie))
		}),
		one("scheme", &o.Scheme, oneOf(HTTPS, H2, H2C)),
		flag("passthrough", &o.Passthrough),
		one("http-port", &o.HTTPPort, func(v string) (int, error) { return parseNumber(v, math.MaxUint16) }),
		flag("proxy-protocol", &o.ProxyProtocol),
	}
}

func one[T comparable](key string, field *T, parse func(string) (T, error)) entry {
	return entry{key: key,
		set: func(v string) (err error) { *field, err = parse(v); return err },
		get: func() []string {
			if *field == *new(T) {
				return nil
			}
			return []string{fmt.Sprint(*field)}
		}}
}

func many[T comparable](key string, field *[]T, parse func(string) (T, error)) entry {
	return entry{key: key, repeats: true,
		set: func(v string) error {
			value, err := parse(v)
			if !slices.Contains(*field, value) {
				*field = append(*field, value)
			}
			return err
		},
		get: func() (texts []string) {
			for _, v := range *field {
				texts = append(texts, fmt.Sprint(v))
			}
			return texts
		}}
}

func flag(key string, field *bool) entry {
	return entry{key: key,
		set: func(v string) error {
			if *field = true; v != "" {
				return errors.New("the option takes no value")
			}
			return nil
		},
		get: func() []string {
			if *field {
				return []string{""}
			}
			return nil
		}}
}

var (
	escapeNames  = slices.Sorted(maps.Keys(Escapes))
	namePattern  = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]*$`)
	tokenPattern = regexp.MustCompile("^[a-zA-Z0-9!#$%&'*+.^_`|~-]+$") // RFC 9110, section 5.6.2
)

func matching(pattern *regexp.Regexp, hint string) func(string) (string, error) {
	return func(v string) (string, error) {
		if !pattern.MatchString(v) {
			return "", errors.New(hint)
		}
		return v, nil
	}
}

func oneOf(words ...string) func(string) (string, error) {
	return func(v string) (string, error) {
		if v = strings.ToLower(v); !slices.Contains(words, v) {
			return "", errors.New("use one of " + strings.Join(words, ", "))
		}
		return v, nil
	}
}

// ParseClients reads an IP address, with or without a prefix length.
func ParseClients(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	if a, notAddr := netip.ParseAddr(text); notAddr == nil {
		p, err = a.Prefix(a.BitLen())
	}
	if err != nil || p.Addr().Is4In6() {
		return p, errors.New("use an address or a subnet, like 192.0.2.0/24")
	}
	return p.Masked(), nil
}

var units = map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour}

func parseRate(text string) (r Rate, err error) {
	count, per, _ := strings.Cut(strings.ToLower(text), "/")
	if r.Per = units[per]; r.Per == 0 {
		r.Per, _ = time.ParseDuration(per) // 0 is refused
	}
	if r.Count, err = parseNumber(count, maxRequests); err != nil || r.Per < time.Millisecond || r.Per > 24*time.Hour {
		return r, errors.New("use requests and a time of up to 24h, like 100/s, 30/m or 5/10s")
	}
	return r, nil
}

// String returns the rate as the option has it.
func (r Rate) String() string {
	for unit, d := range units {
		if d == r.Per {
			return fmt.Sprintf("%d/%s", r.Count, unit)
		}
	}
	return fmt.Sprintf("%d/%s", r.Count, r.Per)
}

func parseStatus(text string) (int, error) {
	if _, err := oneOf("301", "302", "303", "307", "308")(text); err != nil {
		return 0, err
	}
	return strconv.Atoi(text)
}

// parseSize reads bytes as Docker's flags do: 1k is 1,024.
func parseSize(text string) (int64, error) {
	digits, shift := strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(text), "b"), "i"), 0
	if at := strings.IndexAny(digits, "kmgt"); at >= 0 && at == len(digits)-1 {
		digits, shift = digits[:at], 10*(1+strings.IndexByte("kmgt", digits[at]))
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || n < 1 || n > math.MaxInt64>>shift {
		return 0, errors.New("use a size above 0, like 512k or 10m")
	}
	return n << shift, nil
}

// plain reports whether a text can stand in a request's line or a header as it is.
func plain(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' || r == '\\' })
}

// webURL returns the URL that a text has, if it is one of HTTP.
func webURL(text string) (*url.URL, bool) {
	u, err := url.Parse(text)
	return u, err == nil && plain(text) && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != "" && u.User == nil
}

func parseLocation(text string) (string, error) {
	if _, ok := webURL(text); ok || plain(text) && strings.HasPrefix(text, "/") && !strings.HasPrefix(text, "//") {
		return text, nil
	}
	return "", errors.New("use a URL like https://example.com, or a path like /new")
}

func parseRedirect(text string) (string, error) {
	if strings.ContainsAny(text, "?#") {
		return "", errors.New("the request's own path and query are appended: use redirect-to for a fixed URL")
	}
	return parseLocation(text)
}

func parseOrigin(text string) (string, error) {
	if u, ok := webURL(text); text != "*" && (!ok || u.RequestURI() != "/" || u.Fragment != "") {
		return "", errors.New("use an origin like https://example.com, or *")
	}
	return strings.ToLower(strings.TrimSuffix(text, "/")), nil
}

func parseAuthURL(text string) (string, error) {
	if u, ok := webURL(text); !ok || u.Port() != "" || strings.Contains(text, "#") || strings.Contains(u.Host, "*") {
		return "", errors.New("use the URL of a route without a port, like https://auth.example.com/verify")
	}
	return text, nil
}

// AuthRoute returns the host of ForwardAuth as routes have it, and the path with the query.
func (o Options) AuthRoute() (host, target string) {
	u, ok := webURL(o.ForwardAuth)
	if !ok {
		return "", ""
	}
	return strings.ToLower(strings.TrimSuffix(u.Hostname(), ".")), u.RequestURI()
}

func parsePrefix(text string) (string, error) {
	text = strings.TrimSuffix(text, "/")
	odd := func(r rune) bool {
		return unicode.IsControl(r) || unicode.IsSpace(r) || strings.ContainsRune(`?#%\`, r)
	}
	if !strings.HasPrefix(text, "/") || strings.ContainsFunc(text, odd) || strings.Contains(text+"/", "//") ||
		strings.Contains(text+"/", "/../") {
		return "", errors.New("use a path like /api")
	}
	return text, nil
}

func parseName(text string) (string, error) {
	if !tokenPattern.MatchString(text) || text == "*" {
		return "", errors.New("use the name of a header")
	}
	switch name := textproto.CanonicalMIMEHeaderKey(text); name {
	case "Connection", "Content-Length", "Expect", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding",
		"Upgrade":
		return "", errors.New("the proxy needs this header for its connections")
	default:
		return name, nil
	}
}

func parseHeader(text string) (h Header, err error) {
	name, value, found := strings.Cut(text, ":")
	if h.Value = strings.TrimSpace(value); !found || strings.ContainsFunc(value, unicode.IsControl) {
		return h, errors.New("use NAME:VALUE on one line, or NAME: to remove a header")
	}
	if h.Name, err = parseName(strings.TrimSpace(name)); h.Name == "Host" && (h.Value == "" || !plain(h.Value)) {
		return h, errors.New("a request needs a host: give it a name")
	}
	return h, err
}

// String returns the header as the option has it.
func (h Header) String() string { return h.Name + ":" + h.Value }
