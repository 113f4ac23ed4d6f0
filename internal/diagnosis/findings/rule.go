package findings

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// Misruled returns the finding that a service's rule names a published port, where it needs the port of the program.
// It returns nil if no rule does.
func Misruled(service string, allowFrom []string, ports []spec.Port) *Finding {
	rules := spec.ParseAllows(allowFrom)
	for _, a := range rules {
		protocol := func(p spec.Port) bool { return a.Protocol == "" || a.Protocol == p.Protocol }
		i := slices.IndexFunc(ports, func(p spec.Port) bool { return p.Published == a.Port && protocol(p) })
		if a.Port == 0 || !a.Prefix.IsValid() || i < 0 ||
			slices.ContainsFunc(ports, func(p spec.Port) bool { return p.Target == a.Port && protocol(p) }) {
			continue
		}
		p, right := ports[i], a
		right.Port = p.Target
		if slices.ContainsFunc(rules, func(o spec.Allow) bool {
			return o.Prefix.IsValid() && o.Prefix.Bits() <= a.Prefix.Bits() && o.Prefix.Contains(a.Prefix.Addr()) &&
				(o.Port == 0 || o.Port == p.Target) && (o.Protocol == "" || o.Protocol == p.Protocol)
		}) {
			continue
		}
		return &Finding{Kind: Rule,
			Message: fmt.Sprintf("the rule %s admits no client of port %d, because rules see its target port %d", a, p.Published, p.Target),
			Hint:    "run " + advice.CorrectRule.For(a, right, service)}
	}
	return nil
}
