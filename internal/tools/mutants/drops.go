package main

import (
	"go/ast"
	"go/token"
)

// drops returns the edits that leave something out: a condition, a branch, a statement or a field of a literal.
// Dropped code stays in the text where it can, so that its variables are still used.
func (fn *function) drops() []edit {
	d := dropper{file: fn.file}
	ast.Inspect(fn.body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BinaryExpr:
			d.operands(n)
		case *ast.IfStmt:
			d.branch(n.Cond)
		case *ast.SwitchStmt:
			for _, clause := range n.Body.List {
				if list := clause.(*ast.CaseClause).List; n.Tag == nil && len(list) == 1 {
					d.branch(list[0])
				}
			}
		case *ast.BlockStmt:
			d.statements(n.List)
		case *ast.CaseClause:
			d.statements(n.Body)
		case *ast.CommClause:
			d.statements(n.Body)
		case *ast.CompositeLit:
			d.fields(n)
		}
		return true
	})
	return d.edits
}

type dropper struct {
	file  *source
	edits []edit
}

func (d *dropper) wrap(n ast.Node, verb, before, after string) {
	d.edits = append(d.edits, edit{n.Pos(), n.End(), before + d.file.of(n) + after, verb + " " + d.file.brief(n)})
}

// operands drops each condition of a chain of && or ||.
func (d *dropper) operands(n *ast.BinaryExpr) {
	neutral := map[token.Token]string{token.LAND: "(true || (", token.LOR: "(false && ("}[n.Op]
	for _, x := range []ast.Expr{n.X, n.Y} {
		if inner, ok := x.(*ast.BinaryExpr); neutral != "" && (!ok || inner.Op != n.Op) {
			d.wrap(x, "drop condition", neutral, "))")
		}
	}
}

func (d *dropper) branch(condition ast.Expr) {
	d.wrap(condition, "always", "true || (", ")")
	d.wrap(condition, "never", "false && (", ")")
}

func (d *dropper) statements(list []ast.Stmt) {
	for _, s := range list {
		drop := false
		switch s := s.(type) {
		case *ast.ExprStmt, *ast.IncDecStmt, *ast.SendStmt, *ast.GoStmt, *ast.DeferStmt:
			drop = true
		case *ast.AssignStmt:
			drop = s.Tok != token.DEFINE
		case *ast.BranchStmt, *ast.ReturnStmt:
			drop = len(list) > 1 // alone in its branch, it is the same as "never"
		}
		if drop {
			d.wrap(s, "drop", "if false { ", " }")
		}
	}
}

func (d *dropper) fields(n *ast.CompositeLit) {
	for i, e := range n.Elts {
		if _, ok := e.(*ast.KeyValueExpr); !ok {
			continue
		}
		end := n.Rbrace
		if i+1 < len(n.Elts) {
			end = n.Elts[i+1].Pos()
		}
		d.edits = append(d.edits, edit{e.Pos(), end, "", "drop field " + d.file.brief(e)})
	}
}
