package docker

import (
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/spec"
)

// Docker's spec and Shoal's each have what the other has no word for. So neither is ever
// made from the other alone: what a change leaves as it was is taken from the spec that was
// there before, in its own words. [merge] does that in both directions.

// FromServiceSpec is a service's spec as Docker's clients read it: what they posted, as far
// as it still holds.
func FromServiceSpec(s spec.ServiceSpec) swarm.ServiceSpec {
	now := serviceSpec(s)
	if s.Docker == "" {
		return now
	}
	var posted swarm.ServiceSpec
	if json.Unmarshal([]byte(s.Docker), &posted) != nil {
		return now // of another version
	}
	then, _, err := toServiceSpec(posted)
	if err != nil {
		return now
	}
	if s.Task.Log == (spec.LogConfig{}) && then.Task.Log == (spec.LogConfig{Driver: "json-file"}) {
		then.Task.Log = s.Task.Log // the client has named the default
	}
	return merge(posted, serviceSpec(then), now)
}

// UpdateServiceSpec is a service's spec after a Docker client has read, changed and posted
// it. What the client left as it was stays as it is in s, with all that Docker has no word
// for, such as addresses that were asked for. See [ToServiceSpec] for warnings and errors.
func UpdateServiceSpec(s spec.ServiceSpec, posted swarm.ServiceSpec) (spec.ServiceSpec, []string, error) {
	want, warnings, err := toServiceSpec(posted)
	if err != nil {
		return s, nil, err
	}
	seen, _, err := toServiceSpec(FromServiceSpec(s))
	if err != nil {
		return s, nil, fmt.Errorf("service %s: its current spec: %w", s.Name, err)
	}
	routes, err := relabeledRoutes(s, posted.Labels)
	if err != nil {
		return s, nil, err
	}
	then := s.Docker
	s.Docker = ""
	// With insertDefaults clients see what s means in more words: what they post of that is
	// no change either.
	filled, _, err := toServiceSpec(FromServiceSpec(s))
	if err != nil {
		return s, nil, fmt.Errorf("service %s: its current spec: %w", s.Name, err)
	}
	out := merge(s, filled, merge(s, seen, want))
	out.Routes = routes
	out.Docker = then
	if in := reflect.ValueOf(posted); !same(reflect.ValueOf(shown(out)), in) && !same(reflect.ValueOf(InsertDefaults(out)), in) {
		out.Docker = withMarks(Posted(posted), then)
	}
	return out, warnings, nil
}

// marksRE finds the fields that 'shoal stack deploy' puts at the beginning of a posted spec.
var marksRE = regexp.MustCompile(`^\{("Shoal\w+":\w+,)+`)

// withMarks returns a posted spec with the marks of the one before it, by which a stack remembers how its files are read.
func withMarks(posted, before string) string {
	marks := marksRE.FindString(before)
	if marks == "" || posted == "" || len(marks)+len(posted) > spec.MaxDocker {
		return posted
	}
	return marks + posted[1:]
}

// Posted is what [spec.ServiceSpec] keeps of a spec that a Docker client posted.
func Posted(s swarm.ServiceSpec) string {
	b, err := json.Marshal(s)
	if err != nil || len(b) > spec.MaxDocker {
		return "" // it is then told in Shoal's words
	}
	return string(b)
}

// merge is base with what differs between old and new. old is what base looks like to who
// wrote new: where the two are the same, base stays, also what old does not show of it.
func merge[T any](base, old, new T) T {
	return merged(reflect.ValueOf(&base).Elem(), reflect.ValueOf(&old).Elem(), reflect.ValueOf(&new).Elem()).Interface().(T)
}

func merged(base, old, new reflect.Value) reflect.Value {
	if same(old, new) {
		return base
	}
	if same(base, old) {
		return new
	}
	switch new.Kind() {
	case reflect.Struct:
		out := reflect.New(new.Type()).Elem()
		for i := range new.NumField() {
			if !new.Type().Field(i).IsExported() {
				return new
			}
			out.Field(i).Set(merged(base.Field(i), old.Field(i), new.Field(i)))
		}
		return out
	case reflect.Pointer:
		if base.IsNil() || old.IsNil() || new.IsNil() {
			return new
		}
		out := reflect.New(new.Type().Elem())
		out.Elem().Set(merged(base.Elem(), old.Elem(), new.Elem()))
		return out
	case reflect.Map:
		return mergedMap(base, old, new)
	case reflect.Slice:
		return mergedSlice(base, old, new)
	}
	return new
}

func mergedMap(base, old, new reflect.Value) reflect.Value {
	out := reflect.MakeMap(new.Type())
	for _, k := range new.MapKeys() {
		v := new.MapIndex(k)
		if o, b := old.MapIndex(k), base.MapIndex(k); o.IsValid() && b.IsValid() && same(o, v) {
			v = b
		}
		out.SetMapIndex(k, v)
	}
	for _, k := range base.MapKeys() {
		if !old.MapIndex(k).IsValid() && !new.MapIndex(k).IsValid() {
			out.SetMapIndex(k, base.MapIndex(k))
		}
	}
	return out
}

// mergedSlice pairs the items of new with those of old that are the same, or at least about
// the same thing, and takes the items of base that stand where these do.
func mergedSlice(base, old, new reflect.Value) reflect.Value {
	out := reflect.MakeSlice(new.Type(), 0, new.Len())
	if base.Len() != old.Len() {
		// Some items are not to be seen in old. They stay.
		out = reflect.AppendSlice(out, new)
		for i := range base.Len() {
			if find(old, base.Index(i), nil, same) < 0 && find(new, base.Index(i), nil, same) < 0 && base.Len() > old.Len() {
				out = reflect.Append(out, base.Index(i))
			}
		}
		return out
	}
	used := make([]bool, old.Len())
	pair := make([]int, new.Len())
	for i := range pair {
		if pair[i] = find(old, new.Index(i), used, same); pair[i] >= 0 {
			used[pair[i]] = true
		}
	}
	for i, j := range pair {
		if j < 0 {
			if j = find(old, new.Index(i), used, about); j >= 0 {
				used[j] = true
			}
		}
		if j < 0 {
			out = reflect.Append(out, new.Index(i))
			continue
		}
		out = reflect.Append(out, merged(base.Index(j), old.Index(j), new.Index(i)))
	}
	return out
}

func find(in, item reflect.Value, used []bool, is func(a, b reflect.Value) bool) int {
	for i := range in.Len() {
		if (used == nil || !used[i]) && is(in.Index(i), item) {
			return i
		}
	}
	return -1
}

// about tells whether two items of a list are about the same thing.
func about(a, b reflect.Value) bool {
	switch x := a.Interface().(type) {
	case spec.NetworkAttachment:
		return x.Network == b.Interface().(spec.NetworkAttachment).Network
	case swarm.NetworkAttachmentConfig:
		return x.Target == b.Interface().(swarm.NetworkAttachmentConfig).Target
	case spec.Mount:
		return x.Target == b.Interface().(spec.Mount).Target
	case mount.Mount:
		return x.Target == b.Interface().(mount.Mount).Target
	case spec.Port:
		y := b.Interface().(spec.Port)
		return x.Target == y.Target && x.Protocol == y.Protocol
	case swarm.PortConfig:
		y := b.Interface().(swarm.PortConfig)
		return x.TargetPort == y.TargetPort && x.Protocol == y.Protocol
	}
	return false
}

// same is equality in which an empty list or map is as good as none.
func same(a, b reflect.Value) bool {
	switch a.Kind() {
	case reflect.Struct:
		for i := range a.NumField() {
			if !a.Type().Field(i).IsExported() {
				return a.Equal(b) // an address, a time
			}
			if !same(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	case reflect.Pointer:
		if a.IsNil() || b.IsNil() {
			return a.IsNil() == b.IsNil()
		}
		return same(a.Elem(), b.Elem())
	case reflect.Map:
		if a.Len() != b.Len() {
			return false
		}
		for _, k := range a.MapKeys() {
			if v := b.MapIndex(k); !v.IsValid() || !same(a.MapIndex(k), v) {
				return false
			}
		}
		return true
	case reflect.Slice:
		if a.Len() != b.Len() {
			return false
		}
		for i := range a.Len() {
			if !same(a.Index(i), b.Index(i)) {
				return false
			}
		}
		return true
	}
	return a.Equal(b)
}
