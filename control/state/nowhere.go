package state

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/go-units"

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
	if sv == nil {
		sv = &servicePlan{home: anywhere}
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

// obstacle is why a node that meets the rules takes no task.
type obstacle int

const (
	isDown obstacle = iota
	isUnheard
	isDrained
	isPaused
	isCutOff
	hasPortTaken
	hasMaximum
	lacksCPU
	lacksMemory
	obstacles // their number
)

// obstaclesOf returns what keeps a task of the service from a node.
func (p *planner) obstaclesOf(sv *servicePlan, i int) []obstacle {
	switch n := p.nodes[i]; {
	case n.Status == spec.NodeDown && p.short(sv, i): // starting it wouldn't help
		return p.lacking(sv, i)
	case n.Status == spec.NodeDown:
		return []obstacle{isDown}
	case n.Status != spec.NodeReady:
		return []obstacle{isUnheard}
	case n.Availability == spec.AvailabilityDrain:
		return []obstacle{isDrained}
	case n.Availability != spec.AvailabilityActive:
		return []obstacle{isPaused}
	case p.barred(sv, i):
		return []obstacle{isCutOff}
	case p.portTaken(sv, i) != "":
		return []obstacle{hasPortTaken}
	case p.enough(sv, i):
		return []obstacle{hasMaximum}
	case !p.short(sv, i):
		return nil
	}
	return p.lacking(sv, i)
}

// lacking returns the resources of which a node has less free than a task of the service reserves.
func (p *planner) lacking(sv *servicePlan, i int) (out []obstacle) {
	need, free := reservationOf(sv.v.Spec.Task.Resources), p.free(sv, i)
	if need.nanoCPUs > free.nanoCPUs {
		out = append(out, lacksCPU)
	}
	if need.memory > free.memory {
		out = append(out, lacksMemory)
	}
	return out
}

// allRefuse says what keeps a task from each of the nodes that meet the rules.
func (p *planner) allRefuse(sv *servicePlan) spec.Cause {
	var nodes [obstacles][]int
	var excluded []*node
	for i, n := range p.nodes {
		switch {
		case p.elsewhere(sv, i):
		case sv.fits != nil && !sv.fits[i]:
			excluded = append(excluded, n)
		default:
			for _, o := range p.obstaclesOf(sv, i) {
				nodes[o] = append(nodes[o], i)
			}
		}
	}
	var causes, choices []string
	for o, at := range nodes {
		if at != nil {
			cause, choice := p.describe(sv, obstacle(o), at)
			causes, choices = append(causes, cause), append(choices, choice)
		}
	}
	if causes == nil {
		return withChoices("no node fits at the moment", nil)
	}
	if rules := excluding(sv.rules, excluded); len(rules) > 0 {
		causes = append(causes, "no other node "+meets(rules...))
	}
	return withChoices("no node fits: "+strings.Join(causes, "; "), choices)
}

// describe says that some nodes have an obstacle, and how to remove it.
func (p *planner) describe(sv *servicePlan, o obstacle, at []int) (cause, choice string) {
	names := make([]string, len(at))
	for k, i := range at {
		names[k] = p.nodes[i].Name
	}
	slices.Sort(names)
	who, one := spec.FormatNames(names), names[0]
	is, has := who+" is ", who+" has "
	if len(names) > 1 {
		is, has, one = who+" are ", who+" have ", "NODE"
	}
	activate := "run " + advice.ActivateNode.For(one)
	switch o {
	case isDown:
		return is + "down", "start " + who
	case isUnheard:
		return has + "not reported yet", "check the agent on " + who
	case isDrained:
		return is + "drained", activate
	case isPaused:
		return is + "paused", activate
	case isCutOff:
		first := p.nodes[at[0]]
		if len(at) == 1 {
			return who + " " + cutOffText(first), "run 'shoal doctor' on " + who
		}
		return is + "cut off from other nodes", "run 'shoal doctor' on " + first.Name
	case hasPortTaken:
		return has + "the published port taken", "publish another port, or add a node"
	}
	service := sv.v.Spec.Name // only services have the other obstacles
	switch o {
	case hasMaximum:
		return fmt.Sprintf("%sthe maximum of replicas (%d)", has, sv.v.Spec.MaxPerNode),
			"add a node, or allow more with " + advice.AllowMore.For(service)
	case lacksCPU:
		return has + p.tooLittle(sv, o, at...), "add a node, or reserve less with " + advice.ReserveLessCPU.For(service)
	}
	return has + p.tooLittle(sv, o, at...), "add a node, or reserve less with " + advice.ReserveLessMemory.For(service)
}

// tooLittle says how much CPU or memory a task asks for, and the most that one of the nodes has free.
func (p *planner) tooLittle(sv *servicePlan, o obstacle, at ...int) string {
	var most reservation
	for _, i := range at {
		free := p.free(sv, i)
		most = reservation{max(most.nanoCPUs, free.nanoCPUs), max(most.memory, free.memory)}
	}
	need, bound := reservationOf(sv.v.Spec.Task.Resources), ""
	if len(at) > 1 {
		bound = "at most "
	}
	if o == lacksCPU {
		return fmt.Sprintf("too little unreserved CPU (%s asked, %s%s free)", spec.FormatCPUs(need.nanoCPUs), bound, spec.FormatCPUs(most.nanoCPUs))
	}
	return fmt.Sprintf("too little unreserved memory (%s asked, %s%s free)", units.BytesSize(float64(need.memory)), bound, units.BytesSize(float64(most.memory)))
}

// shortage says what a node lacks for which [planner.short] is true.
func (p *planner) shortage(sv *servicePlan, i int) string {
	var parts []string
	for _, o := range p.lacking(sv, i) {
		parts = append(parts, p.tooLittle(sv, o, i))
	}
	return strings.Join(parts, " and ")
}
