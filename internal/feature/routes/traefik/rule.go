package traefik

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
)

// Limits of a rule.
const (
	maxRule    = 64 << 10 // bytes
	maxMatches = 1000     // pairs of a host and a path
)

// match is one alternative of a rule.
type match struct {
	host     string         // empty: any
	hosts    *regexp.Regexp // what Traefik matches instead; nil: host
	path     string
	exact    bool
	segments bool // the path itself, and those below it
	clients  []string
	// unknown is a matcher that routes lack. The match then stands for more requests than the rule does.
	unknown string
	certain bool // but hosts tells exactly what that matcher does
}

// parseRule returns the alternatives of a rule. Rules are expressions of Go, and Traefik reads them as such. syntax is v2, v3,
// or empty for both.
func parseRule(rule, syntax string) ([]match, error) {
	if len(rule) > maxRule {
		return nil, fmt.Errorf("it has more than %d bytes", maxRule)
	}
	expr, err := parser.ParseExpr(strings.ReplaceAll(rule, "\n", " "))
	if err != nil {
		return nil, errNoRule
	}
	return alternatives(expr, syntax)
}

var errNoRule = errors.New("it is no rule of Traefik: if it has a variable, set that")

func alternatives(expr ast.Expr, syntax string) ([]match, error) {
	switch e := expr.(type) {
	case *ast.ParenExpr:
		return alternatives(e.X, syntax)
	case *ast.UnaryExpr:
		return []match{{unknown: "!"}}, nil
	case *ast.CallExpr:
		return matcher(e, syntax)
	case *ast.BinaryExpr:
		left, err := alternatives(e.X, syntax)
		right, other := alternatives(e.Y, syntax)
		switch {
		case err != nil || other != nil:
			return nil, cmp.Or(err, other)
		case len(left)*len(right) > maxMatches || len(left)+len(right) > maxMatches:
			return nil, fmt.Errorf("it has more than %d alternatives", maxMatches)
		case e.Op == token.LOR:
			return either(left, right), nil
		case e.Op == token.LAND:
			return both(left, right), nil
		}
	}
	return nil, errNoRule
}

// either joins alternatives that differ only in their clients, or in how their path ends.
func either(left, right []match) []match {
	for _, m := range right {
		i := slices.IndexFunc(left, func(o match) bool {
			return o.host == m.host && o.hosts == m.hosts && o.unknown == m.unknown &&
				(o.path == m.path && o.exact == m.exact || o.clients == nil && m.clients == nil && o.stem() == m.stem())
		})
		switch {
		case i < 0:
			left = append(left, m)
		case left[i].path != m.path || left[i].exact != m.exact:
			left[i] = left[i].with(m)
		case left[i].clients == nil || m.clients == nil:
			left[i].clients = nil
		default:
			left[i].clients = slices.Concat(left[i].clients, m.clients)
		}
	}
	return left
}

func both(left, right []match) (out []match) {
	for _, a := range left {
		for _, b := range right {
			m := a
			m.unknown, m.certain = cmp.Or(a.unknown, b.unknown), (a.unknown == "" || a.certain) && (b.unknown == "" || b.certain)
			switch {
			case a.host == "" && a.hosts == nil:
				m.host, m.hosts = b.host, b.hosts
			case b.host == "" && b.hosts == nil:
			case a.hosts != nil || b.hosts != nil:
				m.unknown, m.certain = "two hosts that must both match", false
			case a.host != b.host:
				continue
			}
			if a.path != "" && b.path != "" || a.clients != nil && b.clients != nil {
				m.unknown, m.certain = "two paths or two lists of clients that must both match", false
			} else if a.path == "" {
				m.path, m.exact, m.segments = b.path, b.exact, b.segments
			}
			m.clients = slices.Concat(a.clients, b.clients)
			out = append(out, m)
		}
	}
	return out
}

func (m match) stem() string { return strings.TrimSuffix(m.path, "/") }

// with returns what stands for two matches whose paths differ at most by a final slash.
func (m match) with(o match) match {
	covers := func(rest string) bool {
		return slices.ContainsFunc([]match{m, o}, func(x match) bool {
			if x.exact {
				return x.path == m.stem()+rest
			}
			path, option := x.place()
			return routing.Covers(path, option, path+rest)
		})
	}
	out := m
	switch out.exact, out.segments, out.path = false, false, m.stem(); {
	case covers("x") || covers("/x") && out.path == "":
	case covers("/x") && covers(""):
		out.segments = true
	case covers("/x"):
		out.path += "/"
	default:
		out.unknown, out.certain = "a path with and without its final slash", false
	}
	return out
}

// call returns the name and the arguments of a matcher.
func call(e *ast.CallExpr) (name string, args []string, ok bool) {
	fun, ok := e.Fun.(*ast.Ident)
	if !ok {
		return "", nil, false
	}
	for _, arg := range e.Args {
		literal, ok := arg.(*ast.BasicLit)
		if !ok || literal.Kind != token.STRING {
			return "", nil, false
		}
		value, err := strconv.Unquote(literal.Value)
		if err != nil {
			return "", nil, false
		}
		args = append(args, value)
	}
	return fun.Name, args, len(args) > 0
}

var matchers = strings.Fields("ClientIP Method Host HostHeader HostRegexp HostSNI HostSNIRegexp ALPN Path PathRegexp PathPrefix " +
	"Header Headers HeaderRegexp HeadersRegexp Query QueryRegexp")

func matcher(e *ast.CallExpr, syntax string) (out []match, _ error) {
	name, args, ok := call(e)
	kind := strings.ToLower(name)
	if !ok || !slices.ContainsFunc(matchers, func(m string) bool {
		return strings.EqualFold(m, name) && slices.Contains([]string{m, kind, strings.ToUpper(m), m[:1] + kind[1:]}, name)
	}) {
		return nil, errNoRule
	}
	for _, value := range args {
		more := []match{{}}
		switch m := &more[0]; {
		case value == "" && len(args) == 1:
			return nil, errNoRule
		case kind == "hostregexp":
			more = hostsOf(value, syntax)
		case (kind == "host" || kind == "hostsni") && value == routing.AnyHost:
		case kind == "host" || kind == "hostheader" || kind == "hostsni":
			if m.host = strings.TrimSuffix(strings.ToLower(value), "."); strings.ContainsFunc(value, func(r rune) bool { return r > '~' }) {
				return nil, errors.New("a host of Traefik must be in ASCII: write it in punycode")
			}
		case (kind == "path" || kind == "pathprefix") && strings.HasPrefix(value, "/") && !strings.Contains(value, "{"):
			m.path, m.exact = value, kind == "path"
		case kind == "clientip":
			m.clients = []string{value}
		default:
			return []match{{unknown: name + " with " + value}}, nil
		}
		if syntax == "v3" && (len(args) > 1 || kind == "hostheader") {
			return nil, fmt.Errorf("%s has the form of Traefik 2, and this is Traefik 3", name)
		}
		if out = either(out, more); len(out) > maxMatches {
			return nil, fmt.Errorf("it has more than %d alternatives", maxMatches)
		}
	}
	return out, nil
}

// place returns the path of a match as a route has it, and the route's option match.
func (m match) place() (path, option string) {
	switch path = strings.TrimSuffix(m.path, "/"); {
	case m.exact:
		return path, routeopt.Exact
	case path == "" || m.segments:
		return path, ""
	case path != m.path:
		return path, routeopt.Below
	}
	return path, routeopt.Partial
}
