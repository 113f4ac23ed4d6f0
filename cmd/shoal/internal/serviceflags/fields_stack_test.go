package serviceflags_test

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/stack"
	"github.com/shoalnet/shoal/spec"
)

// sampleStack has the keys that accept no plain value. The test finds the other keys by itself.
const sampleStack = "testdata/fields.yml"

// deploy returns the specs that 'stack deploy' sends for a file.
func deploy(t *testing.T, text string) (out []spec.ServiceSpec, err error) {
	file, err := stack.Load(t.Context(), stack.Options{Files: []string{"-"}, Stdin: strings.NewReader(text)})
	if err != nil {
		return nil, err
	}
	objects, err := file.Objects("shop")
	if err != nil {
		return nil, err
	}
	for _, v := range objects.Services {
		s, _, err := docker.ToServiceSpec(v.Spec)
		if err != nil {
			return nil, err
		}
		v.Own(&s)
		if err := s.Validate(); err != nil {
			return nil, err
		}
		out = append(out, s)
	}
	return out, nil
}

// deployKey returns the spec of a service that has one key beside its image. A path has dots between keys.
func deployKey(t *testing.T, path string, value any) ([]spec.ServiceSpec, error) {
	keys := strings.Split(path, ".")
	for _, key := range slices.Backward(keys[1:]) {
		value = map[string]any{key: value}
	}
	service := map[string]any{"image": "plain", keys[0]: value}
	text, err := json.Marshal(map[string]any{"services": map[string]any{"plain": service}})
	if err != nil {
		t.Fatal(err)
	}
	return deploy(t, string(text))
}

func plainService(t *testing.T) spec.ServiceSpec {
	plain, err := deployKey(t, "image", "plain")
	if err != nil {
		t.Fatal(err)
	}
	return plain[0]
}

func sampleText(t *testing.T) string {
	text, err := os.ReadFile(sampleStack)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// stackExamples returns the services of sampleStack.
func stackExamples(t *testing.T) (out []example) {
	specs, err := deploy(t, sampleText(t))
	if err != nil {
		t.Fatalf("%s: %v", sampleStack, err)
	}
	plain := plainService(t)
	for _, s := range specs {
		out = append(out, example{before: plain, after: s})
	}
	return out
}

// keyProbe finds the keys that set a field, among those that sampleStack lacks.
type keyProbe struct {
	t       *testing.T
	flags   []example // of 'svc create'
	compose []example // of the keys of Compose
}

// try returns an example for the first of some values with which a key changes a service.
func (p *keyProbe) try(plain spec.ServiceSpec, path string, values ...any) []example {
	for _, v := range values {
		if specs, err := deployKey(p.t, path, v); err == nil && len(specs) == 1 && !reflect.DeepEqual(specs[0], plain) {
			return []example{{before: plain, after: specs[0]}}
		}
	}
	return nil
}

// tryKeys tries the keys of one of Compose's structs that sample lacks.
func (p *keyProbe) tryKeys(plain spec.ServiceSpec, t reflect.Type, prefix, sample string) {
	for f := range t.Fields() {
		key, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		kind, inSample := f.Type, strings.Contains(sample, " "+key+":") || strings.Contains(sample, "{"+key+":")
		if kind.Kind() == reflect.Pointer {
			kind = kind.Elem()
		}
		switch {
		case key == "" || key == "-" || key == "name":
		case inSample && kind.Kind() == reflect.Struct:
			p.tryKeys(plain, kind, prefix+key+".", sample)
		case !inSample:
			p.compose = append(p.compose, p.try(plain, prefix+key, keyValues(kind)...)...)
		}
	}
}

func keyValues(t reflect.Type) (out []any) {
	if t == reflect.TypeFor[types.Duration]() {
		return []any{(7 * time.Second).String()}
	}
	for _, v := range plainValuesOf(t) {
		out = append(out, v.Interface())
	}
	return out[:min(len(out), 2)]
}

// sets reports whether a key of Compose sets a field, or a key under deploy.x-shoal with the name of the field's flag.
func (p *keyProbe) sets(f field) bool {
	plain := plainService(p.t)
	if p.compose == nil {
		p.compose = []example{}
		p.tryKeys(plain, reflect.TypeFor[types.ServiceConfig](), "", sampleText(p.t))
	}
	if anySets(p.compose, f) {
		return true
	}
	for _, e := range p.flags {
		if !e.sets(f) {
			continue
		}
		if anySets(p.try(plain, "deploy.x-shoal."+e.flag, e.value), f) ||
			anySets(p.try(plain, strings.ReplaceAll(e.flag, "-", "_"), e.value, []string{e.value}), f) {
			return true
		}
	}
	return false
}

func checkStack(f field, samples []example, keys *keyProbe) string {
	if anySets(samples, f) || keys.sets(f) {
		return ""
	}
	return fmt.Sprintf("no key of a stack file sets it: add an entry to ownKeys or shoalOptions in internal/feature/stack/keys.go.\n"+
		"\tIf it has one, add the key with a valid value to %s/%s.", flagsDir, sampleStack)
}
