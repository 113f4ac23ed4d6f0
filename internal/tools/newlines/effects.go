package main

import (
	"go/ast"
	"go/token"
	"slices"
)

// checkSideEffects reports each if and switch that hides a side effect before its condition.
func checkSideEffects(file *ast.File, report reporter) {
	for n := range ast.Preorder(file) {
		var first ast.Stmt
		keyword := "switch"
		switch n := n.(type) {
		case *ast.IfStmt:
			first, keyword = n.Init, "if"
		case *ast.SwitchStmt:
			first = n.Init
		case *ast.TypeSwitchStmt:
			first = n.Init
		}
		if effect := sideEffect(first); effect != "" {
			report(effect+" is hidden in this "+keyword+": move it to a line of its own", first)
		}
	}
}

// sideEffect names what a statement does besides setting variables, or returns "".
func sideEffect(s ast.Stmt) string {
	switch s := s.(type) {
	case *ast.ExprStmt:
		if _, ok := ast.Unparen(s.X).(*ast.CallExpr); ok {
			return "a call"
		}
		return "a receive"
	case *ast.SendStmt:
		return "a send"
	case *ast.IncDecStmt:
		return "a write"
	case *ast.AssignStmt:
		if s.Tok != token.ASSIGN && s.Tok != token.DEFINE || slices.ContainsFunc(s.Lhs, isStored) {
			return "a write"
		}
		if !slices.ContainsFunc(s.Lhs, isKept) {
			return "a call" // _ = f() is f()
		}
	}
	return ""
}

// isStored reports whether an assignment's target is a field, an element or what a pointer points to.
func isStored(target ast.Expr) bool {
	_, variable := ast.Unparen(target).(*ast.Ident)
	return !variable
}

// isKept reports whether an assignment's target is more than the blank identifier.
func isKept(target ast.Expr) bool {
	id, ok := ast.Unparen(target).(*ast.Ident)
	return !ok || id.Name != "_"
}
