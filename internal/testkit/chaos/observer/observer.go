// Package observer judges what runs and what answers, without asking Shoal. It reads the machine's processes and a journal
// that the programs write. Its caller adds the answers that clients have got.
package observer

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Answer is the result of one request.
type Answer struct {
	From, To      string // the client's node, and the address with its kind
	Host, Version string
	Err           error
}

// Sight is what one look at a service has found.
type Sight struct {
	Processes []Process
	Answers   []Answer // of clients on connected nodes
	// Away are the nodes that a fault concerns. They may not know of a change yet.
	Away []string
}

// Claim is what a command's result says about a service.
type Claim struct {
	Versions []string // that may run. None: the service is removed, or has no replicas
	Min, Max int      // number of replicas
	// Unsteady is set if replicas may be crashing or being replaced. Their number and their silence then say nothing.
	Unsteady bool
	Drained  string // a node without replicas
}

func (c Claim) String() string {
	versions := strings.Join(c.Versions, " or ")
	switch {
	case len(c.Versions) == 0:
		return "no replicas"
	case c.Unsteady:
		return "only " + versions
	case c.Min == c.Max:
		return fmt.Sprintf("%d replicas of %s", c.Min, versions)
	}
	return fmt.Sprintf("%d to %d replicas of %s", c.Min, c.Max, versions)
}

// Stale returns an error if a version runs or answers that the claim excludes. No fault excuses that on a connected node.
func (c Claim) Stale(s Sight) error {
	var found []string
	for _, a := range s.Answers {
		if a.Err == nil && !slices.Contains(c.Versions, a.Version) {
			found = append(found, fmt.Sprintf("a client on %s gets %s from %s, at %s", a.From, a.Version, a.Host, a.To))
		}
	}
	for _, p := range s.connected() {
		if !slices.Contains(c.Versions, p.Version) {
			found = append(found, fmt.Sprintf("%s runs %s, as process %d", p.Node, p.Version, p.PID))
		}
	}
	return some(found)
}

// Unmet returns an error if replicas are missing, surplus or silent. A fault can cause that for a while.
func (c Claim) Unmet(s Sight) error {
	if c.Unsteady {
		return nil
	}
	var found []string
	hosts := map[string][]string{} // by client
	for _, a := range s.Answers {
		if a.Err != nil && c.Min > 0 && len(s.connected()) > 0 {
			found = append(found, fmt.Sprintf("a client on %s gets no answer at %s: %v", a.From, a.To, a.Err))
		}
		if a.Err == nil && !slices.Contains(hosts[a.From], a.Host) {
			hosts[a.From] = append(hosts[a.From], a.Host)
		}
	}
	for from, hs := range hosts {
		if len(hs) > c.Max {
			slices.Sort(hs)
			found = append(found, fmt.Sprintf("%d replicas answer a client on %s: %s", len(hs), from, strings.Join(hs, ", ")))
		}
	}
	// The replicas of a node that is away may be dead, and wait for a manager to replace them.
	if n := len(s.connected()); n > c.Max || n < c.Min && len(s.Away) == 0 {
		found = append(found, fmt.Sprintf("%d processes run: %v", n, s.connected()))
	}
	for _, p := range s.connected() {
		if c.Drained != "" && p.Node == c.Drained {
			found = append(found, fmt.Sprintf("%s is drained, and runs process %d", p.Node, p.PID))
		}
	}
	return some(found)
}

func (s Sight) connected() []Process {
	return slices.DeleteFunc(slices.Clone(s.Processes), func(p Process) bool { return slices.Contains(s.Away, p.Node) })
}

// some returns the first findings as an error, each once.
func some(found []string) error {
	const most = 6
	slices.Sort(found)
	found = slices.Compact(found)
	if len(found) > most {
		found = append(found[:most], fmt.Sprintf("and %d more", len(found)-most))
	}
	if len(found) == 0 {
		return nil
	}
	return errors.New(strings.Join(found, "\n"))
}
