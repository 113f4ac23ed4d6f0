package ui

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// finding is a warning or problem that doctor found on a node.
type finding struct {
	node string // its name; empty: the finding is about the managers' lists
	*check
}

// aboutOthers are the checks in which many nodes see the same fault, each in its own words.
var aboutOthers = []string{"managers", "gossip", "clock", "paths"}

// nodeProblems returns one problem for each fault of the nodes, however many nodes notice it.
func nodeProblems(nodes []*shoalv1.NodeInfo, found []finding) []problem {
	paths, found := pathProblems(nodes, slices.Clone(found))
	mtu, found := mtuProblems(found)
	return slices.Concat(downProblems(nodes), paths, mtu, doctorProblems(withoutEffects(nodes, withoutMirrored(found))))
}

// maxDown is how many nodes that are down have a problem each. More share one.
const maxDown = 3

func downProblems(nodes []*shoalv1.NodeInfo) []problem {
	var down []*shoalv1.NodeInfo
	var names []string
	managers, left := 0, 0
	for _, n := range nodes {
		if n.Status == spec.NodeDown {
			down, names = append(down, n), append(names, n.Name)
		}
		if n.Role == spec.RoleManager {
			if managers++; n.Status != spec.NodeDown {
				left++
			}
		}
	}
	quorum := ""
	if left < managers {
		if quorum = fmt.Sprintf(" %d of %d managers are left.", left, managers); left <= managers/2+1 {
			quorum += " If another one fails, nothing can be changed."
		}
	}
	hint := func(name string) string {
		return "run 'systemctl start shoal' there; if it is lost, 'shoal node rm --force " + name + "'"
	}
	if len(down) > maxDown {
		return []problem{{Level: levelError, Title: fmt.Sprintf("%d nodes are down", len(down)), Text: spec.Few(names) + "." + quorum, Hint: hint("NODE"), Nodes: names, rank: rankDown}}
	}
	var out []problem
	for _, n := range down {
		p := problem{Level: levelError, Title: "Node " + n.Name + " is down", Text: sentence(cmp.Or(n.Message, "it doesn't respond")), Hint: hint(n.Name), Nodes: []string{n.Name}, rank: rankDown}
		if n.Role == spec.RoleManager {
			p.Title, p.Text = "Manager "+n.Name+" is down", p.Text+quorum
		}
		out = append(out, p)
	}
	return out
}

var (
	neededPort  = regexp.MustCompile(`\b(\d+)/(?:udp|tcp)\b`) // in a hint
	blockedPort = regexp.MustCompile(`\bport (\d+)\b`)        // in a finding of the check firewall
)

func portIn(re *regexp.Regexp, text string) string {
	if m := re.FindStringSubmatch(text); m != nil {
		return m[1]
	}
	return ""
}

// pathProblems blames broken VXLAN paths on the nodes that have the most of them. It returns the
// findings that these problems don't cover.
func pathProblems(nodes []*shoalv1.NodeInfo, found []finding) (out []problem, rest []finding) {
	ready, broken := map[string]bool{}, map[string][]string{}
	for _, n := range nodes {
		ready[n.Name] = n.Status == spec.NodeReady
	}
	for _, n := range nodes {
		if others := slices.DeleteFunc(slices.Clone(n.Unreached), func(o string) bool { return !ready[o] }); ready[n.Name] && len(others) > 0 {
			broken[n.Name] = others
		}
	}
	if len(broken) == 0 {
		return nil, found
	}
	port := "4789"
	if i := slices.IndexFunc(found, func(f finding) bool { return f.Name == "paths" }); i >= 0 {
		port = cmp.Or(portIn(neededPort, found[i].Hint), port)
	}
	rules, cutOff := map[string][]finding{}, map[string]bool{}
	for _, f := range found {
		// Nodes that exchange no packets at all take each other for down.
		silent := slices.DeleteFunc(namedIn(f.Message), func(o string) bool { return !ready[o] })
		if (f.Name == "gossip" || f.Name == "managers") && f.Status == levelWarn && len(silent) > 0 &&
			!slices.ContainsFunc(silent, func(o string) bool { return !slices.Contains(broken[f.node], o) }) {
			for _, name := range append(silent, f.node) {
				cutOff[name] = true
			}
		} else if f.Name == "firewall" && broken[f.node] != nil && portIn(blockedPort, f.Message) == port {
			rules[f.node] = append(rules[f.node], f)
		} else if f.Name != "paths" {
			rest = append(rest, f)
		}
	}
	blamed := map[string]bool{}
	for _, name := range slices.SortedFunc(maps.Keys(broken), func(a, b string) int {
		return cmp.Or(len(rules[b])-len(rules[a]), len(broken[b])-len(broken[a]), cmp.Compare(a, b))
	}) {
		if rules[name] == nil && !slices.ContainsFunc(broken[name], func(o string) bool { return !blamed[o] }) {
			continue
		}
		blamed[name] = true
		p := problem{Level: levelError, Nodes: []string{name}, rank: rankPath, Title: "The overlay network (VXLAN) to " + name + " is blocked",
			Text: fmt.Sprintf("Traffic between its tasks and those on %s is lost.", spec.Few(broken[name])),
			Hint: "open " + port + "/udp only between the nodes, in both directions, in the firewalls of the nodes and of the network"}
		if others := broken[name]; len(others) == 1 && rules[name] == nil {
			p.Title, p.Text = "The overlay network (VXLAN) between "+name+" and "+others[0]+" is blocked", "Traffic between their tasks is lost."
			p.Nodes = append(p.Nodes, others[0])
		}
		if cutOff[name] {
			p.Title = name + " is cut off from " + spec.Few(broken[name])
			p.Hint = "check the network and the firewalls between them; 'shoal doctor' on " + name + " names the ports"
		}
		if r := rules[name]; r != nil {
			p.Title = "A firewall on " + name + " blocks the overlay network"
			p.Text += " A rule drops VXLAN, port " + port + "/udp."
			p.Hint = "on " + name + ", " + cmp.Or(r[0].Hint, p.Hint)
		}
		out = append(out, p)
	}
	return out, rest
}

// withoutEffects drops what nodes say about others if the cause has its own problem: the others
// are down, or a firewall's rule blocks the port.
func withoutEffects(nodes []*shoalv1.NodeInfo, found []finding) []finding {
	status := map[string]string{}
	for _, n := range nodes {
		status[n.Name] = n.Status
	}
	blocked := map[[2]string]bool{} // node and port
	named := map[string]bool{}
	for _, f := range found {
		for _, name := range namedIn(f.Message) {
			named[name] = true
		}
		if port := portIn(blockedPort, f.Message); f.Name == "firewall" && port != "" {
			blocked[[2]string{f.node, port}] = true
		}
		if f.Name == "managers" && f.Status == levelError && len(nodes) == 0 {
			for _, name := range namedIn(f.Message) { // no leader can say that they are down
				status[name] = spec.NodeDown
			}
		}
	}
	return slices.DeleteFunc(found, func(f finding) bool {
		if f.check == unreachable {
			return named[f.node] || len(nodes) == 0
		}
		if !slices.Contains(aboutOthers, f.Name) || f.Name == "managers" && f.Status == levelError {
			return false
		}
		port := portIn(neededPort, f.Hint)
		others := slices.DeleteFunc(namedIn(f.Message), func(name string) bool { return name == f.node })
		unexplained := func(name string) bool { return status[name] != spec.NodeDown && !blocked[[2]string{name, port}] }
		return blocked[[2]string{f.node, port}] || len(others) > 0 && !slices.ContainsFunc(others, unexplained)
	})
}

var silentTunnels = regexp.MustCompile(`^no answer by WireGuard from (.+?), so `)

// withoutMirrored drops a node's finding about WireGuard to one other node, if that node has the same
// finding about it. What remains is the finding of the node with the most broken tunnels.
func withoutMirrored(found []finding) []finding {
	silent := map[string][]string{}
	for _, f := range found {
		if m := silentTunnels.FindStringSubmatch(f.Message); m != nil {
			silent[f.node] = strings.Split(m[1], ", ")
		}
	}
	return slices.DeleteFunc(found, func(f finding) bool {
		if len(silent[f.node]) != 1 || !silentTunnels.MatchString(f.Message) {
			return false
		}
		other := silent[f.node][0]
		return slices.Contains(silent[other], f.node) && (len(silent[other]) > 1 || other < f.node)
	})
}

// nodeAndAddr is how doctor names other nodes.
var nodeAndAddr = regexp.MustCompile(`(\S+) \([0-9a-f.:]+\)`)

func namedIn(message string) (names []string) {
	for _, m := range nodeAndAddr.FindAllStringSubmatch(message, -1) {
		names = append(names, m[1])
	}
	return names
}

// doctorProblems joins the findings that several nodes have.
func doctorProblems(found []finding) []problem {
	alike := map[[4]string][]finding{}
	firewalls := map[[2]string]bool{} // node and port
	for _, f := range found {
		if at := [2]string{f.node, portIn(blockedPort, f.Message)}; f.Name == "firewall" && at[1] != "" {
			if firewalls[at] {
				continue // doctor has a finding for each sender
			}
			firewalls[at] = true
		}
		k := [4]string{f.Name, f.Status, f.Hint, f.Message}
		if slices.Contains(aboutOthers, f.Name) {
			k[3] = ""
		}
		alike[k] = append(alike[k], f)
	}
	var out []problem
	for _, group := range alike {
		// The node that has the fault names the most others.
		f := slices.MaxFunc(group, func(a, b finding) int { return len(a.Message) - len(b.Message) })
		p := problem{Level: f.Status, Hint: clip(f.Hint, maxHint), rank: rankDoctor}
		var on []string
		for _, g := range group {
			on = append(on, g.node)
		}
		on = slices.Compact(on)
		switch {
		case f.node == "" || slices.Contains(aboutOthers, f.Name):
			p.Title, p.Text = headline(strings.ReplaceAll(f.Message, "this node", f.node))
			p.Title, p.Nodes = capital(p.Title), namedIn(f.Message)
			if f.node != "" {
				p.Text = strings.TrimSpace(p.Text + " Seen from " + spec.Few(on) + ".")
			}
		default:
			p.Title, p.Text = headline(f.Message)
			where := strings.Join(on, ", ")
			if len(on) > 2 {
				where, p.Text = fmt.Sprint(len(on), " nodes"), strings.TrimSpace(p.Text+" On "+spec.Few(on)+".")
			}
			p.Title, p.Nodes = where+": "+p.Title, on
			if port := portIn(blockedPort, f.Message); f.Name == "firewall" && port != "" {
				p.Title, p.Text = "A firewall on "+where+" blocks port "+port, sentence(f.Message)
			}
		}
		if f.Name == "managers" {
			p.rank = rankManagers
		}
		if p.Title == "No quorum" {
			p.Title = "Too many managers are down: no quorum"
		}
		out = append(out, p)
	}
	return out
}

// headline divides a finding into what is wrong, and what follows.
func headline(message string) (title, text string) {
	title = short(message)
	if before, after, ok := strings.Cut(title, ", so "); ok {
		return before, sentence(after)
	}
	const shortest = 20 // "task web.1: " alone says nothing
	for _, sep := range []string{"; ", ": "} {
		if before, after, ok := strings.Cut(title, sep); ok && len(before) > shortest {
			return before, sentence(after)
		}
	}
	return title, ""
}

// plainWord starts a text that doesn't start with a name like node1 or web.2.
var plainWord = regexp.MustCompile(`^[a-z]+[ :,]`)

func capital(text string) string {
	if plainWord.MatchString(text) {
		return strings.ToUpper(text[:1]) + text[1:]
	}
	return text
}

func sentence(text string) string {
	if text = strings.TrimSuffix(short(text), "."); text == "" {
		return ""
	}
	return capital(text) + "."
}
