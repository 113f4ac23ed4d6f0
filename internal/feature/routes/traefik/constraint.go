package traefik

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strings"
)

var errNoConstraint = errors.New("it is no constraint of Traefik: if it has a variable, set that")

// meets reports whether labels meet a provider's constraint.
func meets(constraint string, labels map[string]string) (bool, error) {
	if constraint == "" {
		return true, nil
	}
	expr, err := parser.ParseExpr(strings.ReplaceAll(constraint, "\n", " "))
	if err != nil || len(constraint) > maxRule {
		return false, errNoConstraint
	}
	return evaluate(expr, labels)
}

func evaluate(expr ast.Expr, labels map[string]string) (bool, error) {
	switch e := expr.(type) {
	case *ast.ParenExpr:
		return evaluate(e.X, labels)
	case *ast.UnaryExpr:
		if is, err := evaluate(e.X, labels); e.Op == token.NOT {
			return !is, err
		}
	case *ast.BinaryExpr:
		left, err := evaluate(e.X, labels)
		right, other := evaluate(e.Y, labels)
		if err == nil && other == nil && slices.Contains([]token.Token{token.LAND, token.LOR}, e.Op) {
			return left && right || e.Op == token.LOR && (left || right), nil
		}
	case *ast.CallExpr:
		switch name, args, _ := call(e); {
		case name == "Label" && len(args) == 2:
			return labels[args[0]] == args[1], nil
		case name == "LabelRegex" && len(args) == 2:
			matched, _ := regexp.MatchString(args[1], labels[args[0]]) // Traefik takes a wrong one for no match
			return matched, nil
		}
	}
	return false, errNoConstraint
}
