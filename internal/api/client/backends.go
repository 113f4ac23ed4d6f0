package client

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// backendPatience is how long a command waits for one of a service's backends to come up, after all have failed.
const backendPatience = 5 * time.Second

// leaderCheck is how long the leader's check of a backend may end after a node's.
const leaderCheck = 500 * time.Millisecond

// States of a [Backend] beside spec.BackendUp, spec.BackendDown, spec.BackendReplaced and spec.BackendDraining.
const (
	BackendChecking   = "checking"   // the first lookup or check is under way
	BackendUnresolved = "unresolved" // the last lookup of its host name failed
)

// Backend is a server outside of the cluster as lists show it, or a host name without a new answer.
type Backend struct {
	Backend string // HOST:PORT
	Addr    string // empty for a host name
	State   string
	Message string // why it is down or unresolved
	// Removed is set if the service's spec no longer has the backend.
	Removed bool
}

// String names the backend, with the address of a host name.
func (b Backend) String() string {
	if b.Addr == "" || strings.HasPrefix(strings.TrimPrefix(b.Backend, "["), b.Addr) {
		return b.Backend
	}
	return fmt.Sprintf("%s (%s)", b.Backend, b.Addr)
}

// Problem says what is wrong with the backend, or returns "".
func (b Backend) Problem() string {
	switch b.State {
	case spec.BackendDown:
		return fmt.Sprintf("backend %s is down: %s", b, b.Message)
	case BackendUnresolved:
		return fmt.Sprintf("backend %s can't be resolved: %s", b, b.Message)
	}
	return ""
}

// Backends returns the outside servers of a service, with those that still drain.
func Backends(s *shoalv1.Service) (out []Backend) {
	sp := spec.ServiceSpec{Backends: s.GetSpec().GetBackends()}
	for _, x := range s.GetOutside().GetServers() {
		out = append(out, Backend{Backend: x.GetBackend(), Addr: x.GetAddr(), Message: x.GetMessage(),
			State: cmp.Or(x.GetLeaving(), x.GetHealth(), BackendChecking), Removed: !sp.NamesBackend(x.GetBackend())})
	}
	for _, f := range s.GetOutside().GetFailedLookups() {
		out = append(out, Backend{Backend: f.GetBackend(), State: BackendUnresolved, Message: f.GetMessage()})
	}
	for _, b := range sp.ParsedBackends() {
		if !slices.ContainsFunc(out, func(x Backend) bool { return x.Backend == b.String() }) {
			out = append(out, Backend{Backend: b.String(), State: BackendChecking})
		}
	}
	slices.SortStableFunc(out, func(a, b Backend) int { return cmp.Compare(a.Backend, b.Backend) })
	return out
}

// BackendProblems says what is wrong with each of a service's backends that is down or unresolved.
func BackendProblems(s *shoalv1.Service) (out []string) {
	for _, b := range Backends(s) {
		if p := b.Problem(); p != "" {
			out = append(out, p)
		}
	}
	return out
}

// leavingBackends counts the servers that a change has removed, and that still have connections.
func leavingBackends(s *shoalv1.Service) (n int) {
	for _, b := range Backends(s) {
		if b.Removed {
			n++
		}
	}
	return n
}

// oneServerTwice returns two backends of a service that differ only in their one port.
func oneServerTwice(s *shoalv1.Service) (first, second spec.Backend, found bool) {
	all := spec.ServiceSpec{Backends: s.GetSpec().GetBackends()}.ParsedBackends()
	for i, a := range all {
		for _, b := range all[i+1:] {
			if a.Host == b.Host && a.Addr == b.Addr && len(a.Ports())+len(b.Ports()) == 2 {
				return a, b, true
			}
		}
	}
	return first, second, false
}

// lookAtBackends is Look for a service with backends. It works if one of them is up, so the others are warnings.
func (t *Tracker) lookAtBackends(s *shoalv1.Service, tasks []*shoalv1.Task) (Convergence, error) {
	name, problems := s.GetSpec().GetName(), BackendProblems(s)
	now := Convergence{Line: fmt.Sprintf("%s: %d/%d backends up", name, s.GetRunning(), s.GetDesired()), Reason: strings.Join(problems, "; ")}
	checking := slices.ContainsFunc(Backends(s), func(b Backend) bool { return b.State == BackendChecking })
	if checking || s.GetRunning() > 0 {
		t.over = time.Time{}
	} else if t.over.IsZero() {
		t.over = time.Now()
	} else if time.Since(t.over) > backendPatience {
		return now, fmt.Errorf("service %s exists, but none of its backends is up: %s: start the servers, or replace them with %s",
			name, now.Reason, advice.ReplaceBackend.For(name))
	}
	leaving := leavingBackends(s)
	if leaving > 0 {
		now.Line += fmt.Sprintf(", %d draining", leaving)
	}
	stopping := len(slices.DeleteFunc(slices.Clone(tasks), Ended))
	if stopping > 0 {
		now.Line += fmt.Sprintf(", %d replicas stopping", stopping)
	}
	now.Busy = s.GetRunning() > 0 && leaving > 0
	settled := !checking && s.GetRunning() > 0 && leaving+stopping == 0 && !api.ToUpdateStatus(s.GetUpdateStatus()).Active()
	if !t.followed(s, &now, settled) {
		return now, nil
	}
	if t.doubted = cmp.Or(t.doubted, time.Now()); len(s.GetFaults()) > 0 && time.Since(t.doubted) < leaderCheck {
		return now, nil
	}
	done := Convergence{Line: now.Line, Done: true, Faults: slices.Clone(s.GetFaults())}
	if first, second, twice := oneServerTwice(s); twice {
		problems = append(problems, fmt.Sprintf("the backends %s and %s share all connections, whatever their port: "+
			"if they are two ports of one server, use the one backend %[1]s,%[3]d", first, second, second.Port))
	}
	for _, p := range problems {
		done.Faults = append(done.Faults, &shoalv1.NodeFault{Node: name, Message: p})
	}
	return done, nil
}
