package state

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// confidentialFields are the fields whose values Confidential must find, by the names of their types.
var confidentialFields = strings.Fields(`Blob.Data Container.RegistryAuth Certificate.Key Issued.Key Order.Key ACMEFile.Value
	Root.Key Trust.Unlock RotateUnlock.Key`)

// eachConfidential sets one confidential field below v at a time, and calls check with its path.
func eachConfidential(v reflect.Value, path []string, check func(path string)) {
	defer v.SetZero()
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		eachConfidential(v.Elem(), path, check)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		eachConfidential(v.Index(0), path, check)
	case reflect.Struct:
		for i := range v.NumField() {
			name := v.Type().Name() + "." + v.Type().Field(i).Name
			switch field := v.Field(i); {
			case !field.CanSet(), slices.Contains(path, name):
			case slices.Contains(confidentialFields, name):
				field.Set(reflect.ValueOf("hunter2").Convert(field.Type()))
				check(strings.Join(append(path, name), " "))
				field.SetZero()
			default:
				eachConfidential(field, append(path, name), check)
			}
		}
	}
}

func TestEveryCommandNamesItsConfidentialValues(t *testing.T) {
	var c Command
	found := 0
	eachConfidential(reflect.ValueOf(&c).Elem(), nil, func(path string) {
		found++
		if len(c.Confidential()) != 1 {
			t.Errorf("Command.Confidential misses %s", path)
		}
	})
	if found < len(confidentialFields) {
		t.Errorf("commands have only %d confidential fields", found)
	}
}
