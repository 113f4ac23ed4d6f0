package recordings

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// Differences compares a JSON document of a release with one of the current code. It returns a line for each value
// that differs. A missing field equals one with the zero value, and the order of fields doesn't count.
func Differences(recorded, current []byte) []string {
	if bytes.Equal(recorded, current) {
		return nil
	}
	var was, is any
	if err := decode(recorded, &was); err != nil {
		return []string{"the recording: " + err.Error()}
	}
	if err := decode(current, &is); err != nil {
		return []string{err.Error()}
	}
	return compare("", was, is)
}

func decode(b []byte, to *any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	return d.Decode(to)
}

func compare(path string, was, is any) (out []string) {
	wasObject, _ := was.(map[string]any)
	isObject, _ := is.(map[string]any)
	wasList, _ := was.([]any)
	isList, _ := is.([]any)
	switch {
	case wasObject != nil && isObject != nil:
		both := maps.Clone(wasObject)
		maps.Copy(both, isObject)
		for _, key := range slices.Sorted(maps.Keys(both)) {
			out = append(out, compare(path+"."+key, wasObject[key], isObject[key])...)
		}
		return out
	case wasList != nil && len(wasList) == len(isList):
		for i := range wasList {
			out = append(out, compare(fmt.Sprintf("%s[%d]", path, i), wasList[i], isList[i])...)
		}
		return out
	case isZero(was) && isZero(is):
		return nil
	}
	wasText, _ := json.Marshal(was) // both were decoded
	isText, _ := json.Marshal(is)
	if bytes.Equal(wasText, isText) {
		return nil
	}
	return []string{fmt.Sprintf("%s: the release has %.600s, and this build %.600s", path, wasText, isText)}
}

func isZero(v any) bool {
	switch v := v.(type) {
	case map[string]any:
		return len(v) == 0
	case []any:
		return len(v) == 0
	}
	return slices.Contains([]any{nil, false, "", json.Number("0")}, v)
}
