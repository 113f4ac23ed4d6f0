package main

import (
	"fmt"
	"go/types"
	"iter"
	"strings"
)

// typ returns t as an expression of the list, without aliases, and declares the types in it.
func (l lister) typ(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		if t.Kind() == types.UnsafePointer {
			id := foreign + "unsafe__Pointer"
			l.decls[id] = "type " + id + " struct{}"
			return id
		}
		return t.Name()
	case *types.Named:
		return l.declare(t.Obj()) + bracket(join(t.TypeArgs().Types(), ", ", l.typ))
	case *types.TypeParam:
		return fmt.Sprint("T", t.Index())
	case *types.Pointer:
		return "*" + l.typ(t.Elem())
	case *types.Slice:
		return "[]" + l.typ(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), l.typ(t.Elem()))
	case *types.Map:
		return "map[" + l.typ(t.Key()) + "]" + l.typ(t.Elem())
	case *types.Chan:
		dir := map[types.ChanDir]string{types.SendRecv: "chan", types.SendOnly: "chan<-", types.RecvOnly: "<-chan"}
		return dir[t.Dir()] + " (" + l.typ(t.Elem()) + ")"
	case *types.Signature:
		return "func" + l.signature(t)
	case *types.Struct:
		field := func(f *types.Var) string { return f.Name() + " " + l.typ(f.Type()) }
		return "struct{" + join(t.Fields(), "; ", field) + "}"
	case *types.Interface:
		return l.iface(t)
	case *types.Union:
		return join(t.Terms(), " | ", func(term *types.Term) string {
			if term.Tilde() {
				return "~" + l.typ(term.Type())
			}
			return l.typ(term.Type())
		})
	}
	panic(fmt.Sprintf("go/types has a new kind of type: %T", t))
}

func (l lister) iface(t *types.Interface) string {
	if t.Empty() {
		return "any"
	}
	s := "interface {\n"
	for m := range t.Methods() {
		s += "\t" + l.method(m) + "\n"
	}
	for e := range t.EmbeddedTypes() {
		if i, ok := e.Underlying().(*types.Interface); !ok || !i.IsMethodSet() {
			s += "\t" + l.typ(e) + "\n"
		}
	}
	return s + "}"
}

func (l lister) signature(s *types.Signature) string {
	varType := func(v *types.Var) string {
		if s.Variadic() && v == s.Params().At(s.Params().Len()-1) {
			return "..." + l.typ(v.Type().(*types.Slice).Elem())
		}
		return l.typ(v.Type())
	}
	params, results := join(s.Params().Variables(), ", ", varType), join(s.Results().Variables(), ", ", varType)
	if s.Results().Len() > 1 {
		results = "(" + results + ")"
	}
	return strings.TrimSpace("(" + params + ") " + results)
}

// typeParams returns a declaration's type parameters with their constraints.
func (l lister) typeParams(list *types.TypeParamList) string {
	return bracket(join(list.TypeParams(), ", ", func(p *types.TypeParam) string {
		return l.typ(p) + " " + l.typ(p.Constraint())
	}))
}

// ownArgs returns t's type parameters as a receiver names them.
func (l lister) ownArgs(t *types.Named) string {
	return bracket(join(t.TypeParams().TypeParams(), ", ", func(p *types.TypeParam) string { return l.typ(p) }))
}

func join[T any](items iter.Seq[T], sep string, text func(T) string) string {
	var texts []string
	for item := range items {
		texts = append(texts, text(item))
	}
	return strings.Join(texts, sep)
}

func bracket(s string) string {
	if s == "" {
		return ""
	}
	return "[" + s + "]"
}
