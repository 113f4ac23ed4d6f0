package spec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routeopt"
)

// LabelRoutes is the label of a service by which Docker's clients set its routes, separated by white space.
const LabelRoutes = "net.shoal.routes"

// Values of the option without, beside the names of the options that are guards.
const (
	// GuardHTTPS is the guard of a route that serves nothing without TLS.
	GuardHTTPS = "https"
	// GuardMatch stands for the guards of the paths that a route gives up by a narrower match.
	GuardMatch = "match"
)

// Guards returns the sorted names of the route's guards.
func (r Route) Guards() (names []string) {
	o := r.options()
	for _, item := range o.Guards() {
		names = append(names, item.Key)
	}
	if !r.HTTP && o.HTTPPort == 0 {
		names = append(names, GuardHTTPS)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Waived returns the names in Without.
func (r Route) Waived() []string {
	return strings.FieldsFunc(r.Without, func(c rune) bool { return c == ',' })
}

// Waiving returns the route with more names in Without.
func (r Route) Waiving(guards ...string) Route {
	names := append(r.Waived(), guards...)
	for i, name := range names {
		names[i] = strings.ToLower(name)
	}
	slices.Sort(names)
	r.Without = strings.Join(slices.Compact(names), ",")
	return r
}

func (r Route) validateWithout() error {
	if r.Without == "" {
		return nil
	}
	known, has := append(routeopt.GuardKeys(), GuardHTTPS, GuardMatch), r.Guards()
	for name := range strings.SplitSeq(r.Without, ",") {
		switch {
		case !slices.Contains(known, name):
			return fmt.Errorf("option without: %.40q is no guard: use one of %s", name, strings.Join(known, ", "))
		case name == GuardHTTPS && slices.Contains(has, name):
			return fmt.Errorf("the route needs HTTPS, and has without=%s: add http://, or leave that option out", name)
		case slices.Contains(has, name):
			return fmt.Errorf("the route has both %s and without=%[1]s: leave out one of them", name)
		}
	}
	return nil
}
