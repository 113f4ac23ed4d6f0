package goldentest

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Delta returns the lines that only the first text has, after "-", and those that only the second has, after "+".
func Delta(before, after string) string {
	if before == after {
		return "no change"
	}
	only := func(sign, text, other string) (out []string) {
		count := map[string]int{}
		for line := range strings.SplitSeq(other, "\n") {
			count[line]++
		}
		for line := range strings.SplitSeq(text, "\n") {
			if count[line]--; count[line] < 0 && line != "" {
				out = append(out, sign+line)
			}
		}
		return out
	}
	lines := append(only("- ", before, after), only("+ ", after, before)...)
	if len(lines) == 0 {
		return "the same lines in another order:\n" + after
	}
	return strings.Join(lines, "\n")
}

// Fields returns a value on one line, with all exported fields that aren't zero. It leaves out the String methods
// of Shoal's structs, because those needn't show every field.
func Fields(value any) string { return fields(reflect.ValueOf(value)) }

func fields(v reflect.Value) string {
	var parts []string
	switch v.Kind() {
	case reflect.Invalid:
		return "nil"
	case reflect.Pointer, reflect.Interface:
		return fields(v.Elem())
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return fmt.Sprintf("%.4x", v.Interface())
		}
		for i := range v.Len() {
			parts = append(parts, fields(v.Index(i)))
		}
		return "[" + strings.Join(parts, " ") + "]"
	case reflect.Map:
		for key, value := range v.Seq2() {
			parts = append(parts, fields(key)+":"+fields(value))
		}
		slices.Sort(parts)
		return "[" + strings.Join(parts, " ") + "]"
	case reflect.Struct:
		if !strings.Contains(v.Type().PkgPath(), ".") {
			break // of the standard library
		}
		for field, value := range v.Fields() {
			switch {
			case !field.IsExported() || value.IsZero():
			case value.Kind() == reflect.Bool:
				parts = append(parts, field.Name)
			default:
				parts = append(parts, field.Name+":"+fields(value))
			}
		}
		return v.Type().Name() + "{" + strings.Join(parts, " ") + "}"
	}
	return fmt.Sprint(v.Interface())
}
