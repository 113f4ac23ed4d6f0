// Package keyvalue reads the KEY=VALUE pairs that people give as arguments or in text files.
package keyvalue

import (
	"fmt"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// Labels parses KEY=VALUE arguments. It returns nil if there are none.
func Labels(in []string) (map[string]string, error) {
	if len(in) == 0 {
		return nil, nil
	}
	m := map[string]string{}
	for _, l := range in {
		k, v, _ := strings.Cut(l, "=")
		if k == "" {
			return nil, fmt.Errorf("label %q: want key=value", l)
		}
		m[spec.Text(k)] = spec.Text(v)
	}
	return m, nil
}
