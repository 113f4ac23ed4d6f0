package main

import (
	"fmt"
	"go/ast"
	"go/token"
)

// maxParts is how many operands of && and || one condition may have.
const maxParts = 3

// checkParts reports each boolean expression below root that has too many parts.
func checkParts(root ast.Node, report reporter) {
	ast.Inspect(root, func(n ast.Node) bool {
		if !isLogical(n) {
			return true
		}
		all := parts(n)
		if len(all) > maxParts {
			report(fmt.Sprintf("this condition has %d parts, and the limit is %d: give some of them a name, "+
				"with a variable or a function, or return early", len(all), maxParts), all...)
		}
		for _, part := range all {
			checkParts(part, report) // an argument or a function literal is a condition of its own
		}
		return false
	})
}

// isLogical reports whether a node is an && or an ||.
func isLogical(n ast.Node) bool {
	e, ok := n.(*ast.BinaryExpr)
	return ok && (e.Op == token.LAND || e.Op == token.LOR)
}

// parts returns the operands of && and || in an expression. It looks through parentheses and negations.
func parts(n ast.Node) []ast.Node {
	switch e := n.(type) {
	case *ast.ParenExpr:
		return parts(e.X)
	case *ast.UnaryExpr:
		if e.Op == token.NOT {
			return parts(e.X)
		}
	case *ast.BinaryExpr:
		if isLogical(e) {
			return append(parts(e.X), parts(e.Y)...)
		}
	}
	return []ast.Node{n}
}
