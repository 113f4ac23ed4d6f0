package main

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// fields are the values in answers, by request and path. A value that differs between runs or machines is only a type.
type fields map[string]string

const (
	anyText = "text"
	object  = "object"
)

var (
	// stableRE matches the texts that are no IDs, times, addresses, versions or paths of a lab.
	stableRE = regexp.MustCompile(`^([A-Za-z_ /.:=-]*|ID\([\w.-]*\))$`)
	hashRE   = regexp.MustCompile(`[a-z0-9]{20,}`)
	// movingRE matches the paths whose values depend on the machine or on the moment.
	movingRE = regexp.MustCompile(`^GET /(info|version) |^GET /containers/json.*\.Status$|` +
		`^GET /swarm body\.ID$|\.CgroupnsMode$|\.Description\.(Engine|Platform)\.`)
)

// add adds the fields of a value of JSON. A null promises nothing, so it has no field.
func (f fields) add(path string, v any) {
	switch v := v.(type) {
	case map[string]any:
		f[path] = object
		for key, e := range v {
			f.add(path+"."+key, e)
		}
	case []any:
		f[path] = "list"
		for i, e := range v {
			if !movingRE.MatchString(path) || nameOf(e) != "" {
				f.add(path+"["+cmp.Or(nameOf(e), strconv.Itoa(i))+"]", e)
			}
		}
	case string:
		if f[path] = anyText; movingRE.MatchString(path) {
			f[path] = "string"
		} else if stableRE.MatchString(v) && !hashRE.MatchString(v) {
			f[path] = strconv.Quote(v)
		}
	case bool:
		if f[path] = strconv.FormatBool(v); movingRE.MatchString(path) {
			f[path] = "bool"
		}
	case float64:
		f[path] = "number"
	}
}

// nameOf returns the name of an object, or "".
func nameOf(v any) string {
	m, _ := v.(map[string]any)
	inner, _ := m["Spec"].(map[string]any)
	names, _ := m["Names"].([]any)
	for _, name := range append([]any{m["Name"], inner["Name"], m["Destination"]}, names...) {
		if text, _ := name.(string); text != "" {
			return text
		}
	}
	return ""
}

func (f fields) String() string {
	var b strings.Builder
	for _, path := range slices.Sorted(maps.Keys(f)) {
		b.WriteString(path + "\t" + f[path] + "\n")
	}
	return b.String()
}

func parseFields(text string) fields {
	out := fields{}
	for line := range strings.Lines(text) {
		path, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		out[path] = value
	}
	return out
}

// lostIn returns the fields that are gone or different now. It leaves out those below a field that is gone.
func (f fields) lostIn(now fields) (out []difference) {
	var gone []string
	for _, path := range slices.Sorted(maps.Keys(f)) {
		below := func(above string) bool {
			return strings.HasPrefix(path, above+".") || strings.HasPrefix(path, above+"[")
		}
		switch value, ok := now[path]; {
		case value == f[path] || slices.ContainsFunc(gone, below):
		case !ok:
			gone, out = append(gone, path), append(out, difference{text: path + ": gone"})
		default:
			out = append(out, difference{text: fmt.Sprintf("%s: %s -> %s", path, f[path], value)})
		}
	}
	return out
}
