package spec

import (
	"encoding/json"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// Cause says why something happened, as a code with arguments. Programs decide by it, because messages can change.
// docs/reference/api.md lists the codes. The zero Cause belongs to an empty message, or to one from an older version.
type Cause struct {
	Code string    `json:"code,omitempty" level:"13"`
	Args CauseArgs `json:"args,omitzero" level:"13"`
}

// CauseArgs is an immutable set of named texts. Unlike a map, it is comparable. In JSON it is an object.
type CauseArgs struct {
	packed string // names and values in turn, sorted by name, each followed by argEnd
}

// argEnd is a byte that UTF-8 never has.
const argEnd = "\xff"

// NewCauseArgs returns the entries of a map that have a value, as valid UTF-8.
func NewCauseArgs(args map[string]string) CauseArgs {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(args)) {
		if value := args[name]; value != "" && utf8.ValidString(name) {
			b.WriteString(name + argEnd + strings.ToValidUTF8(value, "\ufffd") + argEnd)
		}
	}
	return CauseArgs{b.String()}
}

// All yields the names and values, sorted by name.
func (a CauseArgs) All() iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for rest := a.packed; rest != ""; {
			var name, value string
			name, rest, _ = strings.Cut(rest, argEnd)
			value, rest, _ = strings.Cut(rest, argEnd)
			if !yield(name, value) {
				return
			}
		}
	}
}

// MarshalJSON implements json.Marshaler.
func (a CauseArgs) MarshalJSON() ([]byte, error) { return json.Marshal(maps.Collect(a.All())) }

// UnmarshalJSON implements json.Unmarshaler.
func (a *CauseArgs) UnmarshalJSON(b []byte) error {
	var args map[string]string
	err := json.Unmarshal(b, &args)
	*a = NewCauseArgs(args)
	return err
}

// Arg returns the value of an argument, or "".
func (c Cause) Arg(name string) string {
	for n, value := range c.Args.All() {
		if n == name {
			return value
		}
	}
	return ""
}
