package traefik

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/feature/routes/routeopt"
	"github.com/shoalnet/shoal/internal/feature/routes/routing"
)

// Limits of a rule.
const (
	maxRule    = 64 << 10 // bytes
	maxMatches = 1000     // pairs of a host and a path
)

// match is one alternative of a rule.
type match struct {
	host    string // empty: any
	path    string
	exact   bool
	clients []string
	// unknown is a matcher that routes lack. The match then stands for more requests than the rule does.
	unknown string
}

// parseRule returns the alternatives of a rule. Rules are expressions of Go, and Traefik reads them as such.
func parseRule(rule string) ([]match, error) {
	if len(rule) > maxRule {
		return nil, fmt.Errorf("it has more than %d bytes", maxRule)
	}
	expr, err := parser.ParseExpr(strings.ReplaceAll(rule, "\n", " "))
	if err != nil {
		return nil, errNoRule
	}
	return alternatives(expr)
}

var errNoRule = errors.New("it is no rule of Traefik: if it has a variable, set that")

func alternatives(expr ast.Expr) ([]match, error) {
	switch e := expr.(type) {
	case *ast.ParenExpr:
		return alternatives(e.X)
	case *ast.UnaryExpr:
		return []match{{unknown: "!"}}, nil
	case *ast.CallExpr:
		return matcher(e)
	case *ast.BinaryExpr:
		left, err := alternatives(e.X)
		right, other := alternatives(e.Y)
		switch {
		case err != nil || other != nil:
			return nil, errNoRule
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

// either joins alternatives that differ only in their clients.
func either(left, right []match) []match {
	for _, m := range right {
		i := slices.IndexFunc(left, func(o match) bool {
			return o.host == m.host && o.path == m.path && o.exact == m.exact && o.unknown == m.unknown
		})
		switch {
		case i < 0:
			left = append(left, m)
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
			if a.host != "" && b.host != "" && a.host != b.host {
				continue
			}
			if m.host == "" {
				m.host = b.host
			}
			if m.unknown == "" {
				m.unknown = b.unknown
			}
			if a.path != "" && b.path != "" || a.clients != nil && b.clients != nil {
				m.unknown = "two paths or two lists of clients that must both match"
			} else if a.path == "" {
				m.path, m.exact = b.path, b.exact
			}
			m.clients = slices.Concat(a.clients, b.clients)
			out = append(out, m)
		}
	}
	return out
}

var anyHost = regexp.MustCompile(`^(\^?\.[+*]\$?|\{\w+:\.[+*]\})$`)

func matcher(call *ast.CallExpr) (out []match, _ error) {
	name, ok := call.Fun.(*ast.Ident)
	if !ok || len(call.Args) == 0 {
		return nil, errNoRule
	}
	for _, arg := range call.Args {
		literal, ok := arg.(*ast.BasicLit)
		if !ok {
			return nil, errNoRule
		}
		value, err := strconv.Unquote(literal.Value)
		if err != nil || value == "" {
			return nil, errNoRule
		}
		var m match
		switch kind := strings.ToLower(name.Name); {
		case kind == "hostregexp" && anyHost.MatchString(value), kind == "hostsni" && value == routing.AnyHost:
		case kind == "host" || kind == "hostheader" || kind == "hostsni":
			m.host = strings.ToLower(value)
		case (kind == "path" || kind == "pathprefix") && strings.HasPrefix(value, "/") && !strings.Contains(value, "{"):
			m.path, m.exact = value, kind == "path"
		case kind == "clientip":
			m.clients = []string{value}
		default:
			return []match{{unknown: name.Name + " with " + value}}, nil
		}
		out = either(out, []match{m})
	}
	return out, nil
}

// place returns the path of a match as a route has it, and the route's option match.
func (m match) place() (path, option string) {
	switch path = strings.TrimSuffix(m.path, "/"); {
	case m.exact:
		return path, routeopt.Exact
	case path == "":
		return "", ""
	case path != m.path:
		return path, routeopt.Below
	}
	return path, routeopt.Partial
}
