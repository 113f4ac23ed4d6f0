package serviceflags_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/filled"
	"github.com/shoalnet/shoal/spec"
)

// A field is a field of spec.ServiceSpec, or of a struct in it, that has no fields of its own.
type field struct {
	reflect.StructField
	path  string       // like Task.Container.Mounts.Target
	owner reflect.Type // the struct that declares it
}

// in reports whether the field has a path, or is a part of the struct with that path.
func (f field) in(path string) bool { return strings.HasPrefix(f.path+".", path+".") }

func (f field) jsonName() string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

// structOf returns the struct of package spec that a type is, points to or lists. It returns nil for other types.
func structOf(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || t.PkgPath() != reflect.TypeFor[spec.ServiceSpec]().PkgPath() {
		return nil
	}
	return t
}

func allFields() []field { return fieldsOf(reflect.TypeFor[spec.ServiceSpec](), "") }

func fieldsOf(t reflect.Type, prefix string) (out []field) {
	for f := range t.Fields() {
		if inner := structOf(f.Type); inner != nil {
			out = append(out, fieldsOf(inner, prefix+f.Name+".")...)
		} else {
			out = append(out, field{f, prefix + f.Name, t})
		}
	}
	return out
}

// places returns the field in a spec: once for each item of the lists on its path, and never behind a nil pointer.
func (f field) places(s *spec.ServiceSpec) []reflect.Value {
	found := []reflect.Value{reflect.ValueOf(s)}
	for name := range strings.SplitSeq(f.path, ".") {
		var next []reflect.Value
		for _, v := range found {
			if v = reflect.Indirect(v); v.Kind() == reflect.Struct {
				next = append(next, v.FieldByName(name))
			} else if v.Kind() == reflect.Slice {
				for _, item := range v.Seq2() {
					next = append(next, item.FieldByName(name))
				}
			}
		}
		found = next
	}
	return found
}

// value returns the different values that the field has in a spec, as text. It returns "" if all are empty.
func (f field) value(s spec.ServiceSpec) string {
	var out []string
	for _, v := range f.places(&s) {
		if empty := v.IsZero() || (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0; !empty {
			out = append(out, fmt.Sprint(reflect.Indirect(v)))
		}
	}
	slices.Sort(out)
	return strings.Join(slices.Compact(out), " ")
}

// with returns a copy of a spec in which the field has a value.
func (f field) with(t *testing.T, s spec.ServiceSpec, value reflect.Value) spec.ServiceSpec {
	s = throughJSON(t, s)
	for _, v := range f.places(&s) {
		v.Set(value)
	}
	return s
}

func throughJSON[T any](t *testing.T, in T) (out T) {
	t.Helper()
	text, err := json.Marshal(in)
	if err == nil {
		err = json.Unmarshal(text, &out)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// full returns a spec in which no field is empty.
func full() spec.ServiceSpec { return filled.Value[spec.ServiceSpec]() }

// plainValues are tried for a setting that has no sample.
var plainValues = []any{
	true, 7, 64 << 20, 0.5, 7 * time.Second, "word", "/path", "64m", "7", "linux/amd64",
	[]string{"word"}, []string{"/path"}, []string{"key=7"}, []string{"linux/amd64"}, map[string]string{"key": "7"},
	netip.MustParseAddr("192.0.2.7"),
}

// plainValuesOf returns the plainValues that fit a type.
func plainValuesOf(t reflect.Type) (out []reflect.Value) {
	for _, plain := range plainValues {
		v := reflect.ValueOf(plain)
		integer := v.Kind() == reflect.Int && (reflect.Zero(t).CanInt() || reflect.Zero(t).CanUint())
		if t == reflect.TypeFor[time.Duration]() && v.Type() != t {
			continue
		}
		if integer || v.Kind() == t.Kind() && v.CanConvert(t) {
			out = append(out, v.Convert(t))
		}
	}
	return out
}

// An example is a service before and after a user has added a flag, or keys of a stack file.
type example struct {
	flag, value   string // empty for the keys of a stack file
	before, after spec.ServiceSpec
}

// sets reports whether the example gives a field a value.
func (e example) sets(f field) bool {
	value := f.value(e.after)
	return value != "" && value != f.value(e.before)
}

func anySets(examples []example, f field) bool {
	return slices.ContainsFunc(examples, func(e example) bool { return e.sets(f) })
}
