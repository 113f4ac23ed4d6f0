package onleader

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/feature/notify/incidents"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
	"github.com/shoalnet/shoal/spec"
)

// This file gives each problem its key, and says how long it must last and what may explain it.

// How long a problem must last to get a message.
const (
	holdNode    = 4 * time.Second // the managers have confirmed the death already
	holdJob     = 4 * time.Second
	holdService = 20 * time.Second
	holdFinding = 2*examineEvery + 5*time.Second // doctor finds it three times
	// holdUnderway is for what takes its time in a healthy cluster, like the start of a replica.
	holdUnderway = 5 * time.Minute
	// holdDrained leaves the time to patch and boot a drained node.
	holdDrained = 15 * time.Minute
)

func nodeKey(name string) string { return "node/" + name }

// likeKey returns a key for the texts that differ only in their numbers.
func likeKey(kind, text string) string {
	sum := sha256.Sum256(numbers.ReplaceAll([]byte(text), nil))
	return fmt.Sprintf("%s/%x", kind, sum[:8])
}

// numbers are those that aren't part of a name, with their units.
var numbers = regexp.MustCompile(`(^|[ (=])\d[\w.]*`)

func plain(p problems.Problem, key string, hold time.Duration) incidents.Problem {
	return incidents.Problem{Key: key, Title: p.Title, Text: p.Text, Hint: p.Hint, Hold: hold}
}

// ofNodes returns the problems of nodes, with those that doctor has found on them.
func ofNodes(nodes []*shoalv1.NodeInfo, found []problems.Finding) (out []incidents.Problem) {
	drained := map[string]bool{}
	for _, n := range nodes {
		drained[nodeKey(n.GetName())] = n.GetAvailability() == spec.AvailabilityDrain
	}
	// The leader's lists have the certificates, and another finding explains one that follows.
	found = slices.DeleteFunc(found, func(f problems.Finding) bool { return f.GetName() == "https" || f.GetFollows() != 0 })
	all := append(problems.OfNodes(nodes, found), problems.OfTasks(nodes)...)
	problems.Sort(all)
	for _, p := range all {
		out = append(out, ofNodeProblem(p)...)
	}
	for i, p := range out {
		if drained[p.Key] {
			out[i].Hold = holdDrained
		}
	}
	return out
}

// ofNodeProblem returns a problem once for each node that has it.
func ofNodeProblem(p problems.Problem) (out []incidents.Problem) {
	for _, f := range p.Findings {
		out = append(out, ofFinding(p, f)...)
	}
	if len(p.Findings) > 0 {
		return out
	}
	for _, name := range p.Nodes {
		one := plain(p, likeKey("task/"+name, p.Title), holdService)
		switch p.Kind { //nolint:exhaustive // the other kinds are of services
		case problems.KindNode:
			one.Key, one.Hold, one.Root = nodeKey(name), holdNode, true
		case problems.KindPath:
			one.Key, one.Hold, one.Root = "path/"+name, holdFinding, true
			for _, end := range p.Nodes {
				one.Causes = append(one.Causes, nodeKey(end))
			}
		}
		out = append(out, one)
	}
	return out
}

// lostNode are the causes with which doctor finds that a node is gone, before the managers declare it down.
var lostNode = []string{cause.AgentsStopped, cause.NodesSilent, cause.ManagersDown}

// ofFinding returns the problem of one of doctor's findings. Its check and its remedy identify it.
func ofFinding(p problems.Problem, f problems.Finding) (out []incidents.Problem) {
	others := slices.DeleteFunc(cause.NodesOf(f.Why()), func(name string) bool { return name == f.Node() })
	lost := slices.Contains(lostNode, f.Why().Code) && len(others) > 0
	if f.IsUnreachable() {
		others, lost = []string{f.Node()}, true
	}
	one := plain(p, likeKey("doctor/"+f.Node()+"/"+f.GetName(), f.GetHint()), holdFinding)
	for _, name := range others {
		one.Causes = append(one.Causes, nodeKey(name))
	}
	if !lost {
		one.Witness, one.Apart = f.Node(), f.GetName() == "disk"
		if one.Apart { // a disk that was nearly full, and is full now, has not recovered
			whole := one
			whole.Key, one.Worse = "disk/"+f.Node(), true
			out = append(out, whole)
		}
		return append(out, one)
	}
	for _, key := range one.Causes {
		gone := plain(p, key, holdFinding)
		gone.Root = true
		out = append(out, gone)
	}
	return out
}

// ofService returns a service's problem, and as further ones that no replica runs, or that an update has failed.
func ofService(s *shoalv1.Service, tasks []*shoalv1.Task, nodes client.Names, now time.Time) []incidents.Problem {
	p := problems.OfService(s, tasks, nodes, now)
	if p == nil {
		return nil
	}
	name := s.GetSpec().GetName()
	one := plain(*p, "service/"+name, holdService)
	one.Subject, one.Changed = name, time.UnixMilli(max(s.GetCreatedMs(), s.GetUpdatedMs()))
	switch p.Kind { //nolint:exhaustive // the other kinds are of nodes
	case problems.KindUnderway:
		one.Hold = holdUnderway
	case problems.KindJob:
		one.Hold, one.Apart = holdJob, true
	case problems.KindPlace:
		for _, t := range tasks {
			one.Causes = append(one.Causes, nodeKey(nodes[t.GetNode()]))
		}
		slices.Sort(one.Causes)
		one.Causes = slices.Compact(one.Causes)
	}
	out := []incidents.Problem{one}
	worse := func(how string) {
		more := one
		more.Key, more.Worse = one.Key+"/"+how, true
		out = append(out, more)
	}
	if client.Short(s) && s.GetRunning() == 0 {
		worse("down")
	}
	if p.Kind == problems.KindUpdate {
		worse("update")
	}
	return out
}

func ofVolumes(all problems.Volumes) (out []incidents.Problem) {
	for service, list := range all {
		for _, p := range list {
			one := plain(p, likeKey("volume", p.Title), holdFinding)
			one.Subject = service
			if p.Kind == problems.KindJob { // a backup
				one.Hold, one.Apart, one.Subject = holdJob, true, ""
			}
			out = append(out, one)
		}
	}
	slices.SortFunc(out, func(a, b incidents.Problem) int { return cmp.Compare(a.Title, b.Title) })
	return out
}

func ofCertificates(routes []*shoalv1.RouteInfo) (out []incidents.Problem) {
	for host, c := range client.Certificates(routes) {
		text := client.CertificateProblem(host, c)
		if text == "" {
			continue
		}
		one := incidents.Problem{Key: "certificate/" + host, Hint: client.CertificateHint(host, c), Hold: holdFinding, Apart: true}
		one.Title, one.Text = "The certificate of "+host+" needs attention", prose.Sentence(text)
		if c.GetState() == spec.CertificatePending && c.GetFailures() == 0 {
			one.Hold = holdUnderway
		}
		out = append(out, one)
		if c.GetState() == spec.CertificateExpired {
			one.Key, one.Worse = one.Key+"/expired", true
			out = append(out, one)
		}
	}
	return out
}
