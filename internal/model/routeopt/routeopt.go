// Package routeopt reads and writes the options of a route. The managers store them as one text in one spelling, so a
// route stays a comparable value. The proxy reads the same text.
package routeopt

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// MaxBytes limits the text of one route's options.
const MaxBytes = 16 << 10

// Values of Options.Match.
const (
	Exact   = "exact"   // only the path itself
	Below   = "below"   // only the paths below it
	Partial = "partial" // all paths that begin with its characters
)

// Values of Options.Scheme.
const (
	HTTPS = "https" // HTTP/1.1 with TLS
	H2    = "h2"    // HTTP/2 with TLS
	H2C   = "h2c"   // HTTP/2 without TLS
)

// TLS13 is the value of Options.MinTLS.
const TLS13 = "1.3"

// Escapes has the values of Options.RejectEncoded, with the escape that each stands for.
var Escapes = map[string]string{
	"slash": "%2F", "backslash": "%5C", "null": "%00", "semicolon": "%3B", "percent": "%25", "question-mark": "%3F", "hash": "%23",
}

// NeedsClientCAs is a constraint of the proxy that a leader of 1.1.0 gives all nodes while a route has client-ca or a later
// option. Every supported node meets it.
const NeedsClientCAs = "the node knows client-ca"

// DefaultCookie is the name of the sticky cookie of a route that names none.
const DefaultCookie = "shoal-replica"

// Options are the options of a route, in the order in which the proxy applies them. docs/reference/route-options.md describes
// each.
type Options struct {
	Match         string
	Addresses     []string // names of floating addresses
	Internal      bool
	Trust         []netip.Prefix
	Allow         []netip.Prefix
	MinTLS        string   // TLS13, or empty for TLS 1.2
	ClientCAs     []string // names of secrets
	RejectEncoded []string // keys of Escapes
	Rate          Rate
	Burst         int

	Redirect       string // gets the rest of the path, and the query
	RedirectTo     string
	AppRoot        string // gets only the requests for the path itself
	RedirectStatus int
	CORS           []string // origins, or "*"
	PassPreflight  bool     // CORS preflights reach the replicas without a login

	BasicAuth   string // the name of a secret
	UserHeader  string
	ForwardAuth string   // the URL of a route
	AuthHeaders []string // a name may end with "*"

	MaxBody         int64
	StripPrefix     string
	AddPrefix       string
	RewriteLocation bool
	RequestHeaders  []Header
	ResponseHeaders []Header
	Compress        bool
	Sticky          string // the cookie's name
	Scheme          string

	Passthrough   bool
	HTTPPort      int // of a route with Passthrough; 0: HTTP is redirected
	ProxyProtocol bool
}

// Rate is a number of requests in a time.
type Rate struct {
	Count int
	Per   time.Duration
}

// Header sets a header. An empty value removes it.
type Header struct{ Name, Value string }

// Item is one option as a user gives it. The value of a switch is empty.
type Item struct{ Key, Value string }

// String returns the item as Split reads it.
func (i Item) String() string {
	odd := func(r rune) bool { return r == ',' || r == '"' || unicode.IsSpace(r) || !unicode.IsPrint(r) }
	switch {
	case i.Value == "":
		return i.Key
	case strings.ContainsFunc(i.Value, odd) || !utf8.ValidString(i.Value):
		return i.Key + `="` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(i.Value) + `"`
	}
	return i.Key + "=" + i.Value
}

// Join returns items as Split reads them.
func Join(items []Item) string {
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = item.String()
	}
	return strings.Join(texts, ",")
}

// Split reads KEY or KEY=VALUE, separated by commas. A value in double quotes can have commas.
func Split(text string) (items []Item, _ error) {
	if len(text) > MaxBytes {
		return nil, fmt.Errorf("the options have %d bytes: use %d at most", len(text), MaxBytes)
	}
	for more := true; more; {
		var part string
		part, text, more = cutOutsideQuotes(text, func(c byte) bool { return c == ',' })
		key, value, assigned := strings.Cut(part, "=")
		item := Item{strings.ToLower(strings.TrimSpace(key)), strings.TrimSpace(value)}
		if strings.HasPrefix(item.Value, `"`) {
			if quotedLength(item.Value) != len(item.Value) {
				return nil, fmt.Errorf("option %s: its value must end with the closing double quote", item.Key)
			}
			item.Value = strings.NewReplacer(`\\`, `\`, `\"`, `"`).Replace(item.Value[1 : len(item.Value)-1])
		}
		if assigned && item.Value == "" {
			return nil, fmt.Errorf("option %q is empty: give it a value, or leave it out", item.Key)
		}
		items = append(items, item)
	}
	return items, nil
}

// Fields splits a list of routes at white space, except in the quoted values of options.
func Fields(text string) (routes []string) {
	for more := true; more; {
		var route string
		route, text, more = cutOutsideQuotes(text, func(c byte) bool { return strings.IndexByte(" \t\r\n\v\f", c) >= 0 })
		if strings.Contains(route, `="`) {
			routes = append(routes, route)
		} else {
			routes = append(routes, strings.Fields(route)...) // at Unicode's other spaces
		}
	}
	return routes
}

// cutOutsideQuotes is strings.Cut for a separator that isn't in a quoted value.
func cutOutsideQuotes(text string, separates func(byte) bool) (before, after string, found bool) {
	for i := 0; i < len(text); i++ {
		if separates(text[i]) {
			return text[:i], text[i+1:], true
		}
		if strings.HasPrefix(text[i:], `="`) {
			i += quotedLength(text[i+1:])
		}
	}
	return text, "", false
}

// quotedLength returns the length of the quoted value that a text begins with, or 0 if it has no end.
func quotedLength(text string) int {
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return 0
}

// Parse reads and checks the options of a route whose path is given.
func Parse(text, path string) (Options, error) {
	if text == "" {
		return Options{}, nil
	}
	items, err := Split(text)
	if err != nil {
		return Options{}, err
	}
	return Of(items, path)
}

// Of returns and checks the options that items give a route with a path.
func Of(items []Item, path string) (o Options, _ error) {
	all, seen := o.table(path), map[string]bool{}
	for _, item := range items {
		i := slices.IndexFunc(all, func(e entry) bool { return e.key == item.Key })
		switch {
		case i < 0:
			return o, fmt.Errorf("option %.40q is unknown: use secret, issuer, challenge, without or one of %s, and give each "+
				"route on its own", item.Key, strings.Join(Keys(), ", "))
		case seen[item.Key] && !all[i].repeats:
			return o, fmt.Errorf("option %s is repeated: give it once", item.Key)
		}
		if err := all[i].set(item.Value); err != nil {
			return o, fmt.Errorf("option %s: %.80q is not valid: %w", item.Key, item.Value, err)
		}
		seen[item.Key] = true
	}
	return o, o.check(path)
}

// Keys returns the names of all options.
func Keys() (keys []string) {
	for _, e := range new(Options).table("") {
		keys = append(keys, e.key)
	}
	return keys
}

// Switch reports whether an option can stand without a value.
func Switch(key string) bool {
	return slices.ContainsFunc(new(Options).table("/path"), func(e entry) bool { return e.key == key && e.set("") == nil })
}

// Items returns the options in the one spelling that is stored.
func (o Options) Items() (items []Item) {
	for _, e := range o.table("") {
		for _, value := range e.get() {
			items = append(items, Item{e.key, value})
		}
	}
	return items
}

// String returns the options as they are stored.
func (o Options) String() string { return Join(o.Items()) }

// Redirects reports whether the proxy answers all requests itself.
func (o Options) Redirects() bool { return o.Redirect != "" || o.RedirectTo != "" }

// Logins returns the names of the secrets that clients are checked against.
func (o Options) Logins() []string {
	if o.BasicAuth == "" {
		return o.ClientCAs
	}
	return append([]string{o.BasicAuth}, o.ClientCAs...)
}

// guardKeys are the options that keep clients from the replicas.
var guardKeys = []string{
	"address", "internal", "allow", "min-tls", "client-ca", "reject-encoded", "rate", "basic-auth", "forward-auth", "max-body",
}

// GuardKeys returns the names of the options that keep clients from the replicas.
func GuardKeys() []string { return slices.Clone(guardKeys) }

// Guards returns those options that keep clients from the replicas.
func (o Options) Guards() []Item {
	return slices.DeleteFunc(o.Items(), func(i Item) bool { return !slices.Contains(guardKeys, i.Key) })
}

// check refuses options that would have no effect together.
func (o Options) check(path string) error {
	for _, rule := range []struct {
		broken bool
		why    string
	}{
		{o.Burst > 0 && o.Rate.Count == 0, "burst needs the option rate"},
		{o.RedirectStatus != 0 && !o.Redirects() && o.AppRoot == "", "redirect-status needs the option redirect, redirect-to or app-root"},
		{o.AppRoot != "" && (o.Match == Exact || o.Match == Below), "app-root is for the path itself, and serves those below it: leave out match"},
		{o.AppRoot != "" && o.AppRoot == cmp.Or(path, "/"), "app-root leads to the route's own path: name another, like " + path + "/x/"},
		{o.Redirect != "" && o.RedirectTo != "", "redirect and redirect-to exclude each other: use one of them"},
		{o.UserHeader != "" && len(o.Logins()) == 0, "user-header needs the option basic-auth or client-ca"},
		{o.PassPreflight && o.BasicAuth == "" && o.ForwardAuth == "", "pass-preflight needs the option basic-auth or forward-auth"},
		{o.PassPreflight && len(o.CORS) > 0, "cors answers preflights itself, and pass-preflight leaves them to the replicas: use one of them"},
		{len(o.AuthHeaders) > 0 && o.ForwardAuth == "", "auth-header needs the option forward-auth"},
		{(o.HTTPPort != 0 || o.ProxyProtocol) && !o.Passthrough, "http-port and proxy-protocol need the option passthrough"},
		{o.Passthrough && path != "", "a route with passthrough can't have a path, because TLS hides it"},
		{o.Match != "" && o.Match != Exact && path == "", "match=" + o.Match + " needs a path"},
	} {
		if rule.broken {
			return errors.New(rule.why)
		}
	}
	switch {
	case o.Passthrough:
		return o.only("passthrough", "address allow http-port proxy-protocol")
	case o.Internal:
		return o.only("internal", "strip-prefix add-prefix request-header scheme")
	case o.Redirects():
		return o.only("redirect", "match address trust allow min-tls client-ca rate burst redirect-to redirect-status response-header")
	}
	return nil
}

// only refuses all options but one, and those that go with it.
func (o Options) only(key, others string) error {
	for _, item := range o.Items() {
		if item.Key != key && !slices.Contains(strings.Fields(others), item.Key) {
			return fmt.Errorf("option %s has no effect on a route with %s: leave it out", item.Key, key)
		}
	}
	return nil
}

func parseNumber(text string, most int) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > most {
		return 0, fmt.Errorf("use a number from 1 to %d", most)
	}
	return n, nil
}
