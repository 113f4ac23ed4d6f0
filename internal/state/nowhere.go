package state

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// nowhere tells why no node fits, and what the user can do. The text gets
// into the state only as a part of the leader's commands, so versions can differ in it.
func (p *planner) nowhere(sv *servicePlan) spec.Cause {
	if len(p.nodes) == 0 {
		return withChoices("the cluster has no nodes", nil)
	}
	if sv.unmet == "" {
		return p.allRefuse(sv)
	}
	if sv.noMatch.Code == "" {
		sv.noMatch = p.noneMatches(sv)
	}
	return sv.noMatch
}

func withChoices(detail string, choices []string) spec.Cause {
	return cause.New(cause.NoNode, cause.Detail, detail, cause.Choices, strings.Join(slices.Compact(choices), ", or "))
}

// noneMatches names the rules that no node meets; if there are none, those that exclude each other.
func (p *planner) noneMatches(sv *servicePlan) spec.Cause {
	var causes, steps []string
	for _, r := range sv.rules {
		switch {
		case met([]rule{r}, p.nodes):
		case r.needs == needsWireGuard:
			causes = append(causes, p.unencrypted(r.name))
		case r.needs == needsContainers:
			causes = append(causes, fmt.Sprintf("no node runs containers: none of the %d nodes has a container runtime", len(p.nodes)))
			steps = append(steps, r.mend)
		default:
			causes, steps = append(causes, "no node "+meets(r)), append(steps, sv.mend(r))
		}
	}
	if len(steps) > 1 {
		steps = []string{strings.Join(steps, "; and ")}
	}
	if causes != nil {
		return withChoices(strings.Join(causes, "; "), steps)
	}
	rules := excluding(sv.rules, p.nodes)
	for _, r := range rules {
		if r.mend != "" {
			steps = append(steps, r.mend+" that matches the rest")
		}
	}
	if sv.v != nil {
		steps = append(steps, "change the constraints with "+advice.ChangeConstraints.For(sv.v.Spec.Name))
	}
	return withChoices("no node "+meets(rules...), steps)
}

// met reports whether one of the nodes meets all rules.
func met(rules []rule, nodes []*node) bool {
	return slices.ContainsFunc(nodes, func(n *node) bool { return allow(rules, n.Node) })
}

// excluding drops the rules without which none of the nodes would fit either.
func excluding(rules []rule, nodes []*node) []rule {
	for i := 0; i < len(rules); i++ {
		if rest := slices.Delete(slices.Clone(rules), i, i+1); !met(rest, nodes) {
			rules, i = rest, i-1
		}
	}
	return rules
}

// meets says what a node does that meets the rules, as the end of "no node …".
func meets(rules ...rule) string {
	switch {
	case len(rules) > 1:
		var names []string
		for _, r := range rules {
			names = append(names, r.name)
		}
		return "matches all constraints: " + strings.Join(names, ", ")
	case rules[0].mend != "":
		return "has " + rules[0].name
	}
	return "matches constraint " + rules[0].name
}

// Constraints that can be a part of a command without harm.
var (
	labelConstraint = regexp.MustCompile(`^node\.labels\.([\w./-]+) *== *([\w./-]+)$`)
	plainConstraint = regexp.MustCompile(`^[\w./-]+ *[=!]= *[\w./:-]+$`)
)

// mend says what to do about a rule that no node meets.
func (sv *servicePlan) mend(r rule) string {
	if r.mend != "" {
		return r.mend
	}
	if m := labelConstraint.FindStringSubmatch(r.name); m != nil {
		return "label a node with " + advice.LabelNode.For(m[1], m[2])
	}
	if sv.v != nil && plainConstraint.MatchString(r.name) {
		return "add such a node, or run " + advice.RemoveConstraint.For(r.name, sv.v.Spec.Name)
	}
	return "add such a node"
}
