package filled

import (
	"encoding/json"
	"reflect"
	"strings"
)

// Clear sets a field of a struct to zero. Its name may have dots, like "Spec.Name".
func Clear[T any](v *T, field string) { Field(v, field).SetZero() }

// Field returns a field of a struct. Its name may have dots, like "Spec.Name".
func Field[T any](v *T, name string) reflect.Value {
	at := reflect.ValueOf(v).Elem()
	for part := range strings.SplitSeq(name, ".") {
		at = at.FieldByName(part)
	}
	return at
}

// fields returns the names of those exported fields of a struct that pass a test.
func fields[T any](test func(name string) bool) (names []string) {
	for f := range reflect.TypeFor[T]().Fields() {
		if f.IsExported() && test(f.Name) {
			names = append(names, f.Name)
		}
	}
	return names
}

// Ignored returns the exported fields of a struct on which the result of use doesn't depend.
func Ignored[T any](use func(T) any) []string {
	whole := use(Value[T]())
	return fields[T](func(name string) bool {
		v := Value[T]()
		Clear(&v, name)
		return reflect.DeepEqual(use(v), whole)
	})
}

// Unset returns the exported fields of a struct that are zero.
func Unset[T any](v T) []string {
	return fields[T](func(name string) bool { return Field(&v, name).IsZero() })
}

// LostInJSON names the first field, at any depth, that doesn't come back from JSON. It returns "" if all do. The fields
// in apart are left out, because they are sent in another way.
func LostInJSON[T any](apart ...string) string {
	sent := Value[T]()
	for _, name := range apart {
		Clear(&sent, name)
	}
	var got T
	data, err := json.Marshal(sent)
	if err == nil {
		err = json.Unmarshal(data, &got)
	}
	if err != nil {
		return err.Error()
	}
	return Differ(sent, got)
}
