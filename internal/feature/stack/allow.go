package stack

import (
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// Keys of services that only Shoal has: who may connect to them, and where they may connect to.
const (
	allowFromKey = "x-allow-from"
	allowToKey   = "x-allow-to"
)

// allows reads a list of rules. Names of the file's services and networks become those that they
// have in the cluster.
func (f *File) allows(stack string, s types.ServiceConfig, key string) ([]string, error) {
	v, ok := s.Extensions[key]
	if !ok {
		return nil, nil
	}
	list, ok := v.([]any)
	if !ok {
		return nil, wrong(key, "want a list of rules, like [web:8080]")
	}
	var out []string
	for _, x := range list {
		text, ok := x.(string)
		if !ok {
			return nil, wrong(key, "%v is not a rule: want text like web:8080 (numbers with a colon need quotes)", x)
		}
		a, err := spec.ParseAllow(text)
		if err != nil {
			return nil, wrong(key, "%w", err)
		}
		_, service := f.Project.Services[a.Service]
		net, network := f.Project.Networks[a.Service+a.Network]
		switch {
		case service:
			a.Service = scoped(stack, a.Service, "", false)
		case network && (a.Plain || a.Network != ""):
			a.Service, a.Network = "", scoped(stack, a.Service+a.Network, net.Name, bool(net.External))
		}
		a.Plain = false // another name is a service's, of another stack or none
		out = append(out, a.String())
	}
	return out, nil
}

// checkRulesStay fails if a deploy would take all rules of a list away, and so open the service. A forgotten file does that.
func checkRulesStay(is *shoalv1.Service, want *spec.ServiceSpec) error {
	lost := func(key string, rules []string) error {
		return fmt.Errorf("the files have no %s, so the deploy would drop the rules %s, and allow everything: write them under that "+
			"key; or remove them, and then the rule none, with the flag --%s-rm of 'shoal svc update'",
			key, spec.Few(rules), strings.TrimPrefix(key, "x-"))
	}
	if rules := is.GetSpec().GetAllowFrom(); len(rules) > 0 && len(want.AllowFrom) == 0 {
		return lost(allowFromKey, rules)
	}
	if rules := is.GetSpec().GetAllowTo(); len(rules) > 0 && len(want.AllowTo) == 0 {
		return lost(allowToKey, rules)
	}
	return nil
}

// keepScope lets a rule go on naming a service of the stack that has left the file, for as long as that exists. Its bare name
// would mean another service.
func keepScope(is *shoalv1.Service, out *spec.ServiceSpec, now cluster) {
	stack := out.Labels[spec.LabelStack]
	for _, lists := range [][2][]string{{out.AllowFrom, is.GetSpec().GetAllowFrom()}, {out.AllowTo, is.GetSpec().GetAllowTo()}} {
		for i, text := range lists[0] {
			a, err := spec.ParseAllow(text)
			if a.Service = scoped(stack, a.Service, "", false); err == nil && now.services[a.Service] != nil &&
				slices.Contains(lists[1], a.String()) && !slices.Contains(lists[1], text) {
				lists[0][i] = a.String()
			}
		}
	}
}
