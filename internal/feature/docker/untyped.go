package docker

import (
	"cmp"
	"encoding"
	"fmt"
	"maps"
	"reflect"
	"strings"
)

// objectOf returns one of Docker's structs as an Object. It has the names and values of the struct's JSON, and also
// the empty fields that the JSON omits, because a template fails on a field that is missing.
func objectOf(v any) Object { return fieldsOf(reflect.ValueOf(v)) }

func fieldsOf(v reflect.Value) Object {
	out := Object{}
	for f, value := range v.Fields() {
		switch name, _, _ := strings.Cut(f.Tag.Get("json"), ","); {
		case !f.IsExported() || name == "-":
		case f.Anonymous && name == "" && value.Kind() == reflect.Struct:
			maps.Copy(out, fieldsOf(value))
		default:
			out[cmp.Or(name, f.Name)] = untyped(value)
		}
	}
	return out
}

// untyped returns a value without Docker's types, which functions of templates reject or print in other ways.
func untyped(v reflect.Value) any {
	if v.Kind() == reflect.Pointer {
		if v.IsNil() {
			return nil
		}
		return untyped(v.Elem())
	}
	switch x := v.Interface().(type) {
	case map[string]string:
		return orEmpty(x)
	case []string, []byte:
		return x
	case encoding.TextMarshaler: // an address, a port or a time
		text, _ := x.MarshalText() // it fails only for years beyond 9999, which then show as empty
		return string(text)
	}
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		return fieldsOf(v)
	case kind == reflect.Slice:
		return untypedList(v)
	case kind == reflect.Map:
		out := Object{}
		for key, item := range v.Seq2() {
			out[fmt.Sprint(untyped(key))] = untyped(item)
		}
		return out
	case kind == reflect.String:
		return v.String()
	case v.CanInt():
		return v.Int()
	case v.CanUint():
		return v.Uint()
	}
	return v.Interface()
}

// untypedList returns a list of structs as []Object, which is never nil, and a list of texts as []string.
func untypedList(v reflect.Value) any {
	item := v.Type().Elem()
	if item.Kind() == reflect.Pointer {
		item = item.Elem()
	}
	switch untyped(reflect.Zero(item)).(type) {
	case Object:
		return itemsOf(v, []Object{})
	case string:
		return itemsOf[string](v, nil)
	}
	return itemsOf[any](v, nil)
}

func itemsOf[T any](list reflect.Value, out []T) []T {
	for _, v := range list.Seq2() {
		item, _ := untyped(v).(T) // a nil pointer becomes an empty item
		out = append(out, item)
	}
	return out
}

// patched sets fields of an Object, and returns it. An Object among the changes is merged into the one that is there.
func patched(o, changes Object) Object {
	for name, change := range changes {
		was, _ := o[name].(Object)
		if inner, ok := change.(Object); ok && was != nil {
			change = patched(was, inner)
		}
		o[name] = change
	}
	return o
}
