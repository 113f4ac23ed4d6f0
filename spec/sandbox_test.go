package spec

import (
	"reflect"
	"testing"
)

// TestSandboxesDifferInEachField fails for a new field that Sandbox.equal doesn't compare.
func TestSandboxesDifferInEachField(t *testing.T) {
	a, b := Sandbox{Attachments: []Attachment{{}}}, Sandbox{Attachments: []Attachment{{}}}
	for _, part := range []any{&b, &b.Attachments[0], &b.Handover} {
		for field, v := range reflect.ValueOf(part).Elem().Fields() {
			was := reflect.ValueOf(v.Interface())
			switch v.Kind() {
			case reflect.Struct:
				continue // a part of its own
			case reflect.Bool:
				v.SetBool(true)
			case reflect.String:
				v.SetString("x")
			case reflect.Slice:
				v.Set(reflect.MakeSlice(v.Type(), 2, 2))
			case reflect.Map:
				v.Set(reflect.ValueOf(map[string]string{"x": "x"}))
			default:
				v.Set(reflect.ValueOf(1).Convert(v.Type()))
			}
			if a.equal(&b) {
				t.Errorf("a change of %s goes unnoticed", field.Name)
			}
			if v.Set(was); !a.equal(&b) {
				t.Fatal("equal sandboxes differ")
			}
		}
	}
}
