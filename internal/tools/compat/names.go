package main

import (
	"cmp"
	"fmt"
	"go/constant"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A list of names is the source of one Go package without imports that declares what all public packages export.
// apidiff compares package by package: it rejects a type that moved behind an alias, and doesn't look into the types
// of other packages. In one package, it accepts the move and compares the fields and methods.
//
// An identifier is the package's path, "__" and the name. It is exported if programs can write the name.
// Types of other modules are empty stubs. Their prefix sorts first, so that apidiff pairs them by name before it
// meets them elsewhere.
const foreign = "A_"

var (
	notInIdentifier = regexp.MustCompile(`\W`)
	qualifier       = regexp.MustCompile(`\b\w+?__`)
)

// readable replaces the identifiers of a list in s by package and name.
func readable(s string) string {
	return qualifier.ReplaceAllStringFunc(s, func(q string) string {
		q = strings.TrimSuffix(q, "__")
		if strings.HasPrefix(q, foreign) {
			return q[strings.LastIndex(q, "_")+1:] + "."
		}
		return strings.ToLower(q[:1]) + strings.ReplaceAll(q[1:], "_", "/") + "."
	})
}

// names returns the list of the names that some packages export on linux/amd64.
func (t *tree) names(patterns ...string) (string, error) {
	pkgs, err := t.load("linux/amd64", patterns...)
	if err != nil {
		return "", err
	}
	l := lister{map[*types.Package]*pkg{}, map[string]string{}, map[types.Object]types.Object{}}
	for _, p := range pkgs {
		if p.ours() {
			if p.err != nil {
				return "", fmt.Errorf("%s doesn't build: %w", p.ImportPath, p.err)
			}
			l.ours[p.types] = p
		}
	}
	var exported []types.Object
	for _, p := range pkgs {
		if !p.public() {
			continue
		}
		for _, name := range p.types.Scope().Names() {
			if obj := p.types.Scope().Lookup(name); obj.Exported() {
				exported = append(exported, l.resolve(obj))
			}
		}
	}
	for _, obj := range exported {
		l.declare(obj)
	}
	var list strings.Builder
	list.WriteString("package names\n\n")
	for _, id := range slices.Sorted(maps.Keys(l.decls)) {
		list.WriteString(l.decls[id] + "\n")
	}
	return list.String(), nil
}

// lister collects the declarations of a list.
type lister struct {
	ours  map[*types.Package]*pkg
	decls map[string]string // by identifier
	// aliases has the public alias of each generic type in an internal package.
	aliases map[types.Object]types.Object
}

// resolve returns obj, or the internal generic type of which obj is a plain alias. That type then takes the alias's
// identifier, because apidiff can't follow generic aliases.
func (l lister) resolve(obj types.Object) types.Object {
	alias, ok := obj.Type().(*types.Alias)
	if !ok || alias.Obj() != obj || alias.TypeParams().Len() == 0 {
		return obj
	}
	to, ok := types.Unalias(alias).(*types.Named)
	if !ok || to.TypeParams().Len() != alias.TypeParams().Len() || l.aliases[to.Obj()] != nil {
		return obj
	}
	if p := l.ours[to.Obj().Pkg()]; p == nil || p.public() {
		return obj
	}
	for param := range alias.TypeParams().TypeParams() {
		i := param.Index()
		if to.TypeArgs().At(i) != param || !types.Identical(to.TypeParams().At(i).Constraint(), param.Constraint()) {
			return obj
		}
	}
	l.aliases[to.Obj()] = obj
	return to.Obj()
}

func (l lister) identifier(obj types.Object) string {
	obj = cmp.Or(l.aliases[obj], obj)
	path := foreign + obj.Pkg().Path()
	if p := l.ours[obj.Pkg()]; p != nil {
		path = strings.TrimPrefix(p.ImportPath, p.Module.Path+"/")
		if p.public() && obj.Exported() {
			path = strings.ToUpper(path[:1]) + path[1:]
		}
	}
	return notInIdentifier.ReplaceAllString(path, "_") + "__" + obj.Name()
}

// declare adds obj and the types that it refers to, and returns its identifier.
func (l lister) declare(obj types.Object) string {
	if obj.Pkg() == nil { // error, comparable
		return obj.Name()
	}
	id := l.identifier(obj)
	if _, ok := l.decls[id]; !ok {
		l.decls[id] = "" // types can refer to themselves
		l.decls[id] = l.declaration(id, obj)
	}
	return id
}

func (l lister) declaration(id string, obj types.Object) string {
	switch obj := obj.(type) {
	case *types.Const:
		return "const " + id + l.value(obj)
	case *types.Var:
		return "var " + id + " " + l.typ(obj.Type())
	case *types.Func:
		params := l.typeParams(obj.Signature().TypeParams())
		decl := "func " + id + params + l.signature(obj.Signature())
		if params != "" { // it needs a body, and apidiff compares only the constraints of types
			decl += " {}\ntype " + id + "_constraints" + params + " struct{}"
		}
		return decl
	}
	if alias, ok := obj.Type().(*types.Alias); ok {
		return "type " + id + l.typeParams(alias.TypeParams()) + " = " + l.typ(alias)
	}
	named := obj.Type().(*types.Named)
	head := "type " + id + l.typeParams(named.TypeParams()) + " "
	if l.ours[obj.Pkg()] == nil {
		return head + l.stub(named)
	}
	if _, ok := named.Underlying().(*types.Struct); ok {
		return head + l.fields(id, named) + l.methods(id, named)
	}
	return head + l.typ(named.Underlying()) + l.methods(id, named)
}

// stub returns as much of another module's type as constants and constraints need.
func (l lister) stub(t *types.Named) string {
	switch u := t.Underlying().(type) {
	case *types.Basic:
		return l.typ(u)
	case *types.Interface:
		if !u.IsMethodSet() {
			return l.typ(u)
		}
		return "interface{}"
	}
	return "struct{}"
}

// value returns the part of a constant's declaration that follows the name.
func (l lister) value(c *types.Const) string {
	v := c.Val().ExactString()
	if c.Val().Kind() == constant.Float {
		v = "1.0 * " + v // v can be a fraction of integers
	}
	switch t := c.Type().Underlying().(*types.Basic); {
	case t.Kind() == types.UntypedRune:
		return ` = '\x00' + ` + v
	case t.Info()&types.IsUntyped != 0:
		return " = " + v
	}
	return " " + l.typ(c.Type()) + " = " + v
}

// fields returns a struct with the exported fields of t, which is comparable only if t is. Embedding would give a field
// the list's identifier as its name. So embedded fields are plain ones, and promoted fields are in a second struct.
func (l lister) fields(id string, t *types.Named) string {
	var own, promoted string
	for _, name := range fieldNames(t, map[types.Type]bool{}) {
		obj, index, _ := types.LookupFieldOrMethod(t, true, nil, name)
		f, ok := obj.(*types.Var)
		switch {
		case !ok: // ambiguous, or hidden by a method
		case len(index) == 1:
			own += "\t" + name + " " + l.typ(f.Type()) + "\n"
		default:
			promoted += "\t" + name + " " + l.typ(f.Type()) + "\n"
		}
	}
	if !types.Comparable(t) {
		own += "\t_ func()\n"
	}
	if promoted == "" {
		return "struct {\n" + own + "}"
	}
	return fmt.Sprintf("struct {\n%s\t*promoted%s%s\n}\ntype promoted%[2]s%[4]s struct {\n%[5]s}",
		own, id, l.ownArgs(t), l.typeParams(t.TypeParams()), promoted)
}

// fieldNames returns the sorted names of the exported fields of t and of the structs that it embeds.
func fieldNames(t types.Type, seen map[types.Type]bool) []string {
	if p, ok := t.Underlying().(*types.Pointer); ok {
		t = p.Elem()
	}
	s, ok := t.Underlying().(*types.Struct)
	if !ok || seen[s] {
		return nil
	}
	seen[s] = true
	var names []string
	for f := range s.Fields() {
		if f.Exported() {
			names = append(names, f.Name())
		}
		if f.Embedded() {
			names = append(names, fieldNames(f.Type(), seen)...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// methods returns the declarations of t's methods, promoted ones included.
func (l lister) methods(id string, t *types.Named) string {
	var decls string
	byValue := types.NewMethodSet(t)
	for sel := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		m := sel.Obj().(*types.Func)
		if !m.Exported() && !inInterface(m) {
			continue
		}
		recv := id + l.ownArgs(t)
		if byValue.Lookup(m.Pkg(), m.Name()) == nil {
			recv = "*" + recv
		}
		decls += "\nfunc (" + recv + ") " + l.method(m)
	}
	return decls
}

// inInterface reports whether an interface of m's package has a method of m's name.
func inInterface(m *types.Func) bool {
	scope := m.Pkg().Scope()
	return slices.ContainsFunc(scope.Names(), func(name string) bool {
		t := scope.Lookup(name).Type()
		if !types.IsInterface(t) {
			return false
		}
		found, _, _ := types.LookupFieldOrMethod(t, false, m.Pkg(), m.Name())
		return found != nil
	})
}

// method returns m's name and signature. Of an unexported method only the name matters.
func (l lister) method(m *types.Func) string {
	if !m.Exported() {
		return m.Name() + "()"
	}
	return m.Name() + l.signature(m.Signature())
}
