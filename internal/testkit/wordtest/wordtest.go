// Package wordtest finds code that decides by the words of a message. Its test keeps such code out of the product.
//
// It reads only syntax, so that it takes a second. It knows a message by its name, and words by their spaces.
package wordtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
)

var (
	// searches are the functions of strings and bytes that look for their second argument in their first.
	searches = regexp.MustCompile(`^(Contains|Count|EqualFold|(Has|Cut|Trim)(Prefix|Suffix)|Cut|(Last)?Index|Replace(All)?|Split\w*)$`)
	// matches are the methods of a regular expression that read their first argument.
	matches = regexp.MustCompile(`^(MatchString|Find(All)?String\w*|ReplaceAll\w*String\w*)$`)
	// messages are the names of fields, functions and variables that hold a text for people.
	messages = regexp.MustCompile(`^((Get)?(Message|Error|Err|Reason|Hint|Verdict|Warning|Note|Title|Failed|Progress)|message|msg|reason|hint|why)$`)
	letters  = regexp.MustCompile(`[a-zA-Z]{2}`)
	words    = regexp.MustCompile(`[a-zA-Z]{2}[,:;]? [a-z]{2}`)
)

// Constants has the values of string constants, by "package.Name".
type Constants map[string]string

// Add notes the constants of a file. The codes of causes are no words.
func (c Constants) Add(f *ast.File) {
	if f.Name.Name == "cause" {
		return
	}
	for n := range ast.Preorder(f) {
		if d, ok := n.(*ast.GenDecl); ok && d.Tok == token.CONST {
			for _, s := range d.Specs {
				v := s.(*ast.ValueSpec)
				for i, value := range v.Values {
					c[f.Name.Name+"."+v.Names[i].Name] = finder{constants: c, pkg: f.Name.Name}.text(value)
				}
			}
		}
	}
}

// Find returns the places in a file that search or compare a message, or that search any text for several words.
func Find(f *ast.File, constants Constants) (out []token.Pos) {
	for _, d := range f.Decls {
		x := finder{constants, f.Name.Name, map[string]bool{}}
		for n := range ast.Preorder(d) {
			if x.decides(n) {
				out = append(out, n.Pos())
			}
		}
	}
	return out
}

// finder reads one declaration.
type finder struct {
	constants Constants
	pkg       string
	copies    map[string]bool // variables that were given a message
}

func (x finder) decides(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for i, value := range n.Rhs {
			if to, ok := n.Lhs[i].(*ast.Ident); ok && x.isMessage(value) {
				x.copies[to.Name] = true
			}
		}
	case *ast.BinaryExpr:
		return (n.Op == token.EQL || n.Op == token.NEQ) && (x.compares(n.X, n.Y) || x.compares(n.Y, n.X))
	case *ast.SwitchStmt:
		x.decides(n.Init)
		for _, c := range n.Body.List {
			if n.Tag != nil && slices.ContainsFunc(c.(*ast.CaseClause).List, func(e ast.Expr) bool { return x.compares(n.Tag, e) }) {
				return true
			}
		}
	case *ast.CallExpr:
		return x.searches(n)
	}
	return false
}

func (x finder) compares(a, b ast.Expr) bool { return x.isMessage(a) && letters.MatchString(x.text(b)) }

func (x finder) searches(call *ast.CallExpr) bool {
	pkg, name := callee(call)
	switch {
	case len(call.Args) == 0:
		return false
	case pkg == "regexp":
		return words.MatchString(x.text(call.Args[0])) || slices.ContainsFunc(call.Args, x.isMessage)
	case (pkg == "strings" || pkg == "bytes") && searches.MatchString(name) && len(call.Args) > 1:
		sought := x.text(call.Args[1])
		_, literal := call.Args[1].(*ast.BasicLit)
		punctuation := literal && !letters.MatchString(sought)
		return words.MatchString(sought) || x.isMessage(call.Args[0]) && !punctuation
	}
	return (matches.MatchString(name) || name == "Sscanf") && x.isMessage(call.Args[0])
}

// callee returns what stands before and after the dot of a call.
func callee(call *ast.CallExpr) (pkg, name string) {
	if s, ok := call.Fun.(*ast.SelectorExpr); ok {
		return types.ExprString(s.X), s.Sel.Name
	}
	return "", types.ExprString(call.Fun)
}

func (x finder) isMessage(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return x.copies[e.Name] || messages.MatchString(e.Name)
	case *ast.SelectorExpr:
		return messages.MatchString(e.Sel.Name) || types.ExprString(e) == "cause.Text" || types.ExprString(e) == "cause.Detail"
	case *ast.IndexExpr:
		return messages.MatchString(x.text(e.Index))
	case *ast.CallExpr:
		return x.isMessage(e.Fun) || len(e.Args) > 0 && x.isMessage(e.Args[0])
	}
	return false
}

// text returns the constant parts of a string expression.
func (x finder) text(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		s, _ := strconv.Unquote(e.Value) // "" for a number
		return s
	case *ast.Ident:
		return x.constants[x.pkg+"."+e.Name]
	case *ast.SelectorExpr:
		return x.constants[types.ExprString(e)]
	case *ast.BinaryExpr:
		return x.text(e.X) + x.text(e.Y)
	case *ast.CallExpr:
		if _, name := callee(e); name == "Sprintf" || name == "[]byte" {
			return x.text(e.Args[0])
		}
	}
	return ""
}
