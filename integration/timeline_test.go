package integration

import (
	"fmt"
	"strings"
	"time"
)

// timeline gives commands while requests are made, and keeps their times to explain lost requests.
type timeline struct {
	site
	log []string
}

func clock(t time.Time) string { return t.UTC().Format("15:04:05.000") }

// run gives a command on node1 that must succeed.
func (s *timeline) run(command string) {
	s.Helper()
	begun := time.Now()
	s.ok("node1", "%s", command)
	s.log = append(s.log, fmt.Sprintf("%s to %s: %s", clock(begun), clock(time.Now()), command))
}

// note records something that has just happened.
func (s *timeline) note(what string) { s.log = append(s.log, clock(time.Now())+": "+what) }

// drain drains a node, and waits until no replica of the service runs there.
func (s *timeline) drain(node, service string) {
	s.Helper()
	s.run("shoal node update --availability drain " + node)
	s.awaitNoReplicaOn(node, service)
}

// drainBesideClients drains a node on which the test's own containers may run.
func (s site) drainBesideClients(node string) {
	s.Helper()
	if r := s.on("node1", "shoal", "node", "update", "-q", "--availability", "drain", node); r.code != 0 && !onlyContainersStay(r) {
		s.Fatalf("the drain of %s: exit status %d: %s", node, r.code, r.err)
	}
}

// onlyContainersStay reports whether a drain has failed only because of containers of no service. It names these last.
func onlyContainersStay(r result) bool {
	return strings.Contains(r.err, "switch it off yet:\nno drain moves what belongs to no service")
}

// lostNothing checks the output of a load: it made at least so many requests, and none failed.
func (s *timeline) lostNothing(name, output string, atLeast int) {
	s.Helper()
	if l := s.parseLoad(output); l.Failed > 0 || l.OK < atLeast {
		s.Errorf("%s: %d of %d requests failed: %v%s\n%s\n%s",
			name, l.Failed, l.Requests, l.Errors, s.when(l), output, strings.Join(s.log, "\n"))
	} else {
		s.Logf("%s: %d requests", name, l.OK)
	}
}

// when returns the times of a load's failures, and the last step that began before the first.
func (s *timeline) when(l load) string {
	if len(l.Failures) == 0 {
		return ""
	}
	at := func(seconds float64) string {
		return clock(l.Started.Add(time.Duration(seconds * float64(time.Second))))
	}
	first, step := at(l.Failures[0]), "none"
	for _, line := range s.log {
		if line < first {
			step = line
		}
	}
	return fmt.Sprintf(", from %s to %s; the step: %s", first, at(l.LastFailure), step)
}

// awaitNoReplicaOn waits until no replica of a service runs on a node.
func (s site) awaitNoReplicaOn(node, service string) {
	s.Helper()
	s.eventually(slow(20*time.Second), func() error {
		for _, x := range s.running(service) {
			if x.NodeName == node {
				return fmt.Errorf("%s is still on %s", x.Name, node)
			}
		}
		return nil
	})
}
