package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

var comparisons = []token.Token{token.EQL, token.NEQ, token.LSS, token.LEQ, token.GTR, token.GEQ}

// levelName matches the expressions that hold a feature level: level, n.Level, info.GetClusterLevel() or s.rules.
var levelName = regexp.MustCompile(`^level$|Level$|\.level$|\.rules$`)

// checkLevels reports each comparison that spells a feature level as a number, or as a constant outside of package levels.
// Tests may compare with numbers, since they make up levels.
func checkLevels(src source, consts *constants, report reporter) {
	inTest := strings.HasSuffix(src.name, "_test.go")
	for _, decl := range src.file.Decls {
		local := declared(src, decl)
		compare := func(e, with ast.Expr) {
			for _, term := range terms(e) {
				level, number := consts.meaning(src, local, term)
				switch spelled := types.ExprString(term); {
				case level != "" && spelled != "levels."+level:
					report(term, spelled+" is another name of a feature level: use levels."+level)
				case number && term == ast.Unparen(e) && !inTest && slices.ContainsFunc(terms(with), holdsLevel):
					report(term, "a feature level is compared with the number "+spelled+": use a name of package levels")
				}
			}
		}
		for n := range ast.Preorder(decl) {
			switch n := n.(type) {
			case *ast.BinaryExpr:
				if slices.Contains(comparisons, n.Op) {
					compare(n.X, n.Y)
					compare(n.Y, n.X)
				}
			case *ast.SwitchStmt:
				for _, value := range caseValues(n) {
					compare(value, n.Tag)
				}
			}
		}
	}
}

// caseValues returns the values that a switch compares its tag with.
func caseValues(s *ast.SwitchStmt) (values []ast.Expr) {
	for _, stmt := range s.Body.List {
		if clause, ok := stmt.(*ast.CaseClause); ok && s.Tag != nil {
			values = append(values, clause.List...)
		}
	}
	return values
}

// terms returns the operands of an expression that consists of sums, conversions, min and max.
func terms(e ast.Expr) (out []ast.Expr) {
	e = ast.Unparen(e)
	var parts []ast.Expr
	switch e := e.(type) {
	case *ast.BinaryExpr:
		if e.Op == token.ADD || e.Op == token.SUB {
			parts = []ast.Expr{e.X, e.Y}
		}
	case *ast.CallExpr:
		name := types.ExprString(e.Fun)
		if _, converts := types.Universe.Lookup(name).(*types.TypeName); converts || name == "min" || name == "max" {
			parts = e.Args
		}
	}
	if parts == nil {
		return []ast.Expr{e}
	}
	for _, part := range parts {
		out = append(out, terms(part)...)
	}
	return out
}

// holdsLevel reports whether a variable, a field or a function is named like a feature level.
func holdsLevel(e ast.Expr) bool {
	if call, ok := e.(*ast.CallExpr); ok {
		e = call.Fun
	}
	return levelName.MatchString(types.ExprString(e))
}
