package spec

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/idna"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/model/routeopt"
)

// The TCP ports at which the proxy serves routes.
const (
	HTTPPort  = 80
	HTTPSPort = 443
)

// ChallengeDNS has the CA validate a host by a DNS record.
const ChallengeDNS = "dns"

// ChallengeTLSALPN has the CA validate a host by a TLS handshake on port 443 (RFC 8737).
const ChallengeTLSALPN = "tls-alpn"

// anyHost is the Host of a route for all names that have no other.
const anyHost = "*"

// Limits of routes.
const (
	MaxRoutes    = 10000 // of one service
	MaxRoutePath = 1024  // bytes
)

// Route sends the HTTP requests for a host and a path to a port of a service's replicas.
type Route struct {
	// Host is in lower case and punycode, without a final dot. It may begin with "*.", which stands for one label.
	// "*" stands for all names that have no other route.
	Host string `json:"host,omitempty" level:"11"`
	// Path is a prefix of whole segments, decoded, without a final slash; empty: all paths.
	Path string `json:"path,omitempty" level:"11"`
	Port uint16 `json:"port,omitempty" level:"11"` // in the task; 0 for a redirect
	HTTP bool   `json:"http,omitempty" level:"11"` // served without TLS
	// Secret names the secret with the host's certificate and key; empty: the managers get one.
	Secret string `json:"secret,omitempty" level:"11"`
	// Issuer is IssuerCluster, or empty for the issuer of the cluster's settings.
	Issuer string `json:"issuer,omitempty" level:"11"`
	// Challenge is ChallengeDNS, ChallengeTLSALPN, or empty for the challenge of the cluster's settings.
	Challenge string `json:"challenge,omitempty" level:"17"`
	// Options has all other options, separated by commas, in the spelling of Canonical.
	Options string `json:"options,omitempty" level:"17"`
	// Without names the guards that the route lacks on purpose, sorted and separated by commas. Only managers read it.
	Without string `json:"without,omitempty" level:"30"`
}

// NeedsLevel returns the feature level that the route's host and its options need.
func (r Route) NeedsLevel() (int, string) {
	switch {
	case strings.Contains(r.Options, "rewrite-location") && r.options().RewriteLocation:
		return levels.V1_1, "rewrite-location"
	case strings.Contains(r.Options, "pass-preflight") && r.options().PassPreflight:
		return levels.V1_1, "pass-preflight"
	case strings.Contains(r.Options, "client-ca") && r.options().ClientCAs != nil:
		return levels.V1_1, "client-ca"
	case strings.Contains(r.Options, "reject-encoded") && r.options().RejectEncoded != nil:
		return levels.V1_1, "reject-encoded"
	case r.Challenge == ChallengeTLSALPN:
		return levels.V1_1, "challenge"
	case strings.Contains(r.Host, "_"):
		return levels.V1_0, "host"
	case strings.Contains(r.Options, "app-root") && r.options().AppRoot != "":
		return levels.V1_0, "app-root"
	case r.Host == anyHost:
		return levels.V0_4, "host"
	}
	return 0, ""
}

// options returns the options of a valid route.
func (r Route) options() routeopt.Options {
	o, _ := routeopt.Parse(r.Options, r.Path)
	return o
}

// HasCertificate reports whether the proxy needs a certificate for the route.
func (r Route) HasCertificate() bool { return !r.HTTP && !r.options().Passthrough }

// Secrets returns the names of the secrets that the route uses.
func (r Route) Secrets() []string {
	return slices.DeleteFunc(append([]string{r.Secret}, r.options().Logins()...), func(name string) bool { return name == "" })
}

// Name returns the host and the path, which identify a route in the cluster.
func (r Route) Name() string { return r.Host + r.Path }

// Wildcard reports whether the host stands for all names one label below a domain.
func (r Route) Wildcard() bool { return strings.HasPrefix(r.Host, "*.") }

// URL returns where clients reach the route.
func (r Route) URL() string {
	if r.HTTP {
		return "http://" + r.Name()
	}
	return "https://" + r.Name()
}

// String returns the route as ParseRoute reads it.
func (r Route) String() string {
	text := r.Name()
	if r.Port != 0 {
		text += ":" + strconv.Itoa(int(r.Port))
	}
	if r.HTTP {
		text = "http://" + text
	}
	for _, options := range []string{r.Source(), r.Options} {
		if options != "" {
			text += "," + options
		}
	}
	for _, guard := range r.Waived() {
		text += ",without=" + guard
	}
	return text
}

// Source returns the option that chooses the route's certificate, or "" if it has none.
func (r Route) Source() string {
	switch {
	case r.Secret != "":
		return "secret=" + r.Secret
	case r.Issuer != "":
		return "issuer=" + r.Issuer
	case r.Challenge != "":
		return "challenge=" + r.Challenge
	}
	return ""
}

// ParseRoute reads [http://]HOST[/PATH]:PORT, which options like ",secret=NAME" may follow.
func ParseRoute(text string) (Route, error) {
	r, err := parseRoute(text)
	if err == nil && r.Port == 0 && !r.options().Redirects() {
		err = errors.New("the service's port is missing: use [http://]HOST[/PATH]:PORT, like shop.example.com:8000")
	}
	if err != nil {
		return Route{}, fmt.Errorf("route %q: %w", text, err)
	}
	return r, nil
}

// ParseRouteName reads what ParseRoute reads, with or without the port, to name an existing route.
func ParseRouteName(text string) (Route, error) {
	r, err := parseRoute(text)
	if err != nil {
		return Route{}, fmt.Errorf("route %q: %w", text, err)
	}
	return r, nil
}

// finalPort matches a text that ends with a port.
var finalPort = regexp.MustCompile(`(?s)^(.*):([-+]?[0-9]*)$`)

func parseRoute(text string) (r Route, err error) {
	rest, options, hasOptions := strings.Cut(strings.TrimSpace(text), ",")
	if scheme, after, ok := strings.Cut(rest, "://"); ok {
		if r.HTTP, rest = strings.EqualFold(scheme, "http"), after; !r.HTTP && !strings.EqualFold(scheme, "https") {
			return r, fmt.Errorf("scheme %q is not supported: use http://, or none for HTTPS", scheme)
		}
	}
	if m := finalPort.FindStringSubmatch(rest); m != nil {
		port, err := strconv.ParseUint(m[2], 10, 16)
		if err != nil || port == 0 {
			return r, fmt.Errorf("port %q is out of range: use 1 to 65535", m[2])
		}
		rest, r.Port = m[1], uint16(port)
	}
	host, path, _ := strings.Cut(rest, "/")
	if strings.Contains(host, ":") {
		return r, errors.New("give one port, the service's, at the end: use HOST[/PATH]:PORT, like example.com/api:8000")
	}
	if r.Path, err = url.PathUnescape("/" + path); err != nil {
		return r, fmt.Errorf("path: %w", err)
	}
	if r.Host = host; hasOptions {
		if err := r.setOptions(options); err != nil {
			return r, err
		}
	}
	return r.Canonical()
}

// setOptions takes those options that have a field, and leaves the others to Canonical.
func (r *Route) setOptions(text string) error {
	items, err := routeopt.Split(text)
	fields := map[string]*string{"secret": &r.Secret, "issuer": &r.Issuer, "challenge": &r.Challenge}
	var others []routeopt.Item
	for _, item := range items {
		switch field := fields[item.Key]; {
		case item.Key == "without" && item.Value != "":
			*r = r.Waiving(item.Value)
		case item.Key == "without":
			return errors.New("option without needs the name of a guard, like without=basic-auth")
		case field == nil && item.Key != "":
			others = append(others, item)
		case field == nil || item.Value == "" || *field != "":
			return fmt.Errorf("option %q is empty or repeated: give it once, like secret=NAME or issuer=cluster", item.Key)
		default:
			*field = item.Value
		}
	}
	r.Options = routeopt.Join(others)
	return err
}

// hostProfile maps names as browsers do.
var hostProfile = idna.New(idna.MapForLookup(), idna.BidiRule(), idna.CheckHyphens(false), idna.StrictDomainName(false))

// Canonical returns the route in the one spelling that is stored, and checks all of it but the port.
func (r Route) Canonical() (Route, error) {
	domain, wildcard := strings.CutPrefix(r.Host, "*.")
	if len(domain) > 4*maxHost {
		return r, badHost(r.Host[:maxHost] + "…")
	}
	ascii, err := hostProfile.ToASCII(domain)
	if r.Host == anyHost {
		ascii, err = anyHost, nil
	}
	if err != nil || !utf8.ValidString(domain) {
		return r, badHost(r.Host)
	}
	if r.Host = strings.TrimSuffix(ascii, "."); wildcard {
		r.Host = "*." + r.Host
	}
	r.Path, r.Issuer = strings.TrimSuffix(r.Path, "/"), strings.ToLower(r.Issuer)
	o, err := routeopt.Parse(r.Options, r.Path)
	if err != nil {
		return r, err
	}
	if r.Options, r.Challenge = o.String(), strings.ToLower(r.Challenge); o.Redirects() {
		r.Port = 0
	}
	r = r.Waiving()
	return r, r.validateName()
}

// maxHost is the length of the longest name in DNS.
const maxHost = 253

var (
	hostPattern = lazyPattern(`^(\*\.)?([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?\.)*[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$`)
	numericEnd  = regexp.MustCompile(`(^|\.)[0-9]+$`)
)

func badHost(host string) error {
	return fmt.Errorf("host %q is not a valid name: use labels of 1 to 63 letters, digits, underscores and inner hyphens, "+
		"up to %d characters in all, like shop.example.com or *.example.com", host, maxHost)
}

// validateName checks all but the port. It uses no tables that may differ between managers.
func (r Route) validateName() error {
	switch {
	case r.Host != anyHost && (len(r.Host) > maxHost || !hostPattern().MatchString(r.Host)):
		return badHost(r.Host)
	case numericEnd.MatchString(r.Host):
		return fmt.Errorf("host %s is an address, and routes go by name: use a name, or publish a port", r.Host)
	case r.Issuer != "" && r.Issuer != IssuerCluster:
		return fmt.Errorf("issuer %q is unknown: use issuer=cluster, or set another with 'shoal route config'", r.Issuer)
	case r.Secret != "" && r.Issuer != "":
		return errors.New("secret and issuer both choose the certificate: use one of them")
	case r.Challenge != "" && r.Challenge != ChallengeDNS && r.Challenge != ChallengeTLSALPN:
		return fmt.Errorf("challenge %q is unknown: use challenge=dns or challenge=tls-alpn", r.Challenge)
	case r.Challenge == ChallengeTLSALPN && r.Wildcard():
		return errors.New("a CA validates a wildcard only by DNS: leave out challenge=tls-alpn")
	case r.Challenge != "" && (r.Secret != "" || r.Issuer != "" || r.Host == anyHost):
		return errors.New("challenge is for a certificate that is ordered: leave it out with secret, issuer or the host *")
	case r.HTTP && r.Source() != "":
		return fmt.Errorf("a route with http:// has no certificate: leave out http:// or %s", r.Source())
	}
	return cmp.Or(validateRoutePath(r.Path), r.validateOptions(), r.validateWithout())
}

func (r Route) validateOptions() error {
	o, err := routeopt.Parse(r.Options, r.Path)
	switch {
	case err != nil:
		return err
	case o.Passthrough && (r.HTTP || r.Source() != ""):
		return errors.New("with passthrough the service has the certificate: leave out http://, secret, issuer and challenge")
	case o.MinTLS != "" && r.HTTP:
		return errors.New("a route with http:// needs no TLS: leave out http:// or min-tls")
	case o.ClientCAs != nil && r.HTTP:
		return errors.New("client certificates need TLS: leave out http:// or client-ca")
	case o.Internal && (!r.HTTP || strings.HasPrefix(r.Host, anyHost)):
		return errors.New("an internal route needs http:// and a plain name, like http://auth:9091,internal")
	}
	return nil
}

// Occupies reports whether the route keeps a port from being published. The port's IP address isn't compared with
// those of the route's floating addresses.
func (r Route) Occupies(p Port) bool {
	if !p.TakenByRoutes() {
		return false
	}
	o := r.options()
	return !o.Internal && (len(o.Addresses) == 0 || slices.Contains(o.Addresses, p.Floating))
}

func validateRoutePath(path string) error {
	segments := strings.Split(path, "/")
	special := func(segment string) bool { return segment == "" || segment == "." || segment == ".." }
	unusable := func(c rune) bool {
		return c == utf8.RuneError || unicode.IsControl(c) || unicode.IsSpace(c) || strings.ContainsRune(`?#*%,\`, c)
	}
	switch {
	case len(path) > MaxRoutePath:
		return fmt.Errorf("the path has %d bytes: use %d at most", len(path), MaxRoutePath)
	case strings.ContainsFunc(path, unusable):
		return fmt.Errorf(`path %q has a space or one of ?#*%%,\: use a plain prefix like /api, which covers /api/…`, path)
	case segments[0] != "" || slices.ContainsFunc(segments[1:], special):
		return fmt.Errorf("path %q has an empty segment or one of dots, or lacks its first slash: use one like /api/v1", path)
	}
	return nil
}

// Validate reports the first thing wrong with a route as it is stored.
func (r Route) Validate() error {
	err := r.validateName()
	if err == nil && r.Port == 0 && !r.options().Redirects() {
		err = errors.New("the service's port is missing: use 1 to 65535")
	}
	if err != nil {
		return fmt.Errorf("route %q: %w", r.Name(), err)
	}
	return nil
}

// TakenByRoutes reports whether the proxy needs the port's number in a cluster with routes.
func (p Port) TakenByRoutes() bool {
	return p.Protocol == TCP && (p.Published == HTTPPort || p.Published == HTTPSPort)
}

func (s ServiceSpec) validateRoutes() error {
	if len(s.Routes) == 0 {
		return nil
	}
	if len(s.Routes) > MaxRoutes {
		return fmt.Errorf("%d routes are too many: use %d at most", len(s.Routes), MaxRoutes)
	}
	seen, sources, paths := map[string]bool{}, map[string]string{}, map[string]int{}
	var passed []string // hosts
	for _, r := range s.Routes {
		if err := r.Validate(); err != nil {
			return err
		}
		if seen[r.Name()] {
			return fmt.Errorf("route %s is given twice: a host and a path have one route; its option app-root redirects only the path itself",
				r.Name())
		}
		if was, is := sources[r.Host], r.Source(); was != "" && is != "" && was != is {
			return fmt.Errorf("host %s has both %s and %s: a host has one certificate", r.Host, was, is)
		}
		if i := slices.IndexFunc(s.Ports, r.Occupies); i >= 0 {
			return fmt.Errorf("port %d/tcp can't be published beside routes, which use ports 80 and 443: choose another",
				s.Ports[i].Published)
		}
		if r.options().Passthrough {
			passed = append(passed, r.Host)
		}
		paths[r.Host]++
		seen[r.Name()], sources[r.Host] = true, cmp.Or(sources[r.Host], r.Source())
	}
	if i := slices.IndexFunc(passed, func(host string) bool { return paths[host] > 1 }); i >= 0 {
		return fmt.Errorf("host %s has a route with passthrough, which takes all of its paths: remove the others", passed[i])
	}
	return nil
}
