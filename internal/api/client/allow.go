package client

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// WithAllows adds rules to a service's list. A rule takes the place of "none".
func WithAllows(in, add []string) []string {
	if len(add) > 0 {
		in = Without(in, []string{spec.Allow{None: true}.String()})
	}
	return With(in, add)
}

func isNone(rule string) bool {
	a, err := spec.ParseAllow(rule)
	return err == nil && a.None
}

// WithoutAllows removes rules, also if they are given without the "service=" or "network=" that
// the managers add. A list that loses its last rule allows nothing: only to remove "none", in the same
// call or a later one, makes it empty, which is for the networks' policies to decide.
func WithoutAllows(in, rm []string) []string {
	none := spec.Allow{None: true}.String()
	out := slices.DeleteFunc(slices.Clone(in), func(have string) bool {
		return slices.ContainsFunc(rm, func(s string) bool {
			h, err := spec.ParseAllow(have)
			r, err2 := spec.ParseAllow(s)
			if err != nil || err2 != nil {
				return s == have
			}
			if h.Plain = false; r.Plain {
				if r.Plain = false; h.Network != "" {
					r.Service, r.Network = "", r.Service
				}
			}
			return h == r
		})
	})
	if len(out) == 0 && len(in) > 0 && !slices.Contains(in, none) && !slices.ContainsFunc(rm, isNone) {
		return []string{none}
	}
	return out
}
