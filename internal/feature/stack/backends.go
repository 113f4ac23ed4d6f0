package stack

import (
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/spec"
)

// backendsKey is the key under deploy.x-shoal for servers outside of the cluster.
const backendsKey = "backends"

// hasBackends reports whether a service has that key. It needs no image then.
func hasBackends(s types.ServiceConfig) bool {
	if s.Deploy == nil {
		return false
	}
	options, _ := s.Deploy.Extensions[shoalKey].(map[string]any)
	list, isList := options[backendsKey].([]any)
	return len(list) > 0 || !isList && options[backendsKey] != nil
}

// parseBackends returns the backends in their one spelling.
func parseBackends(words []string) (out []string, err error) {
	for _, b := range (spec.ServiceSpec{Backends: words}).ParsedBackends() {
		out = append(out, b.String())
	}
	return out, spec.ValidateBackends(words)
}

// parseBackendCheck returns a check in its one spelling.
func parseBackendCheck(word string) (string, error) {
	check, err := spec.ParseBackendCheck(word)
	return check.String(), err
}
