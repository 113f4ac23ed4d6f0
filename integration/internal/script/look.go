package script

import (
	"crypto/sha256"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
)

// This file has the verb look. It prints what the machines do, whatever the managers believe.

// views return lines about one machine.
var views = map[string]func(*sim.Machine) []string{
	"running": running, "routes": routes, "certificates": certificates, "ports": ports, "addresses": addresses,
}

func (s *scenario) look(args []string) string {
	var lines []string
	switch {
	case len(args) == 1 && args[0] == "history":
		return s.history()
	case len(args) == 1 && args[0] == "messages" && s.inbox != nil:
		return s.inbox.String()
	case len(args) == 1 && args[0] == "files":
		lines = s.files()
	case len(args) == 3 && args[0] == "name":
		lines = s.resolve(args[1], args[2])
	case len(args) == 1 && views[args[0]] != nil:
		for _, n := range s.world.Nodes {
			for _, line := range views[args[0]](n.Machine.(*sim.Machine)) {
				lines = append(lines, line+" "+n.Name+"\n")
			}
		}
	default:
		s.Fatalf("can't look at %q: see docs/design/scenarios.md", args)
	}
	return sorted(lines)
}

func sorted(lines []string) string { return strings.Join(slices.Sorted(slices.Values(lines)), "") }

// taskIDs matches the random parts of a replica's name.
var taskIDs = regexp.MustCompile(`\.\w{12}`)

func slot(r sim.Run) string { return taskIDs.ReplaceAllString(r.Task, "") }

func running(m *sim.Machine) (lines []string) {
	for _, r := range m.Runs() {
		if r.Ended.IsZero() {
			lines = append(lines, slot(r)+" build="+r.Build)
		}
	}
	return lines
}

func routes(m *sim.Machine) (lines []string) {
	p := m.Proxy()
	for _, r := range p.Routes {
		line := fmt.Sprintf("%s:%d", r.Name(), r.Port)
		if r.Options != "" {
			line += "," + r.Options
		}
		if s := p.Services[r.Service]; s != nil {
			ready := map[bool]int{} // by whether they are the canary's
			for _, replica := range s.Replicas {
				if !replica.Draining && replica.Addrs[r.Port].IsValid() {
					ready[replica.Canary]++
				}
			}
			line += fmt.Sprintf(" %s replicas=%d", s.Name, ready[false])
			if s.Canary > 0 || ready[true] > 0 {
				line += fmt.Sprintf(" canaries=%d share=%d", ready[true], s.Canary)
			}
			if s.Mode != "" {
				line += " lb=" + s.Mode
			}
			if s.Restricted {
				line += fmt.Sprint(" clients=", s.Clients)
			}
		}
		if p.Settings.AccessLog {
			line += " logged"
		}
		lines = append(lines, line)
	}
	return lines
}

func certificates(m *sim.Machine) (lines []string) {
	for host, c := range m.Proxy().Certificates {
		lines = append(lines, fmt.Sprintf("%s %x", host, sha256.Sum256(c.Chain)))
	}
	return lines
}

func ports(m *sim.Machine) (lines []string) {
	for _, p := range m.Ports() {
		line := fmt.Sprintf("%d/%s", p.Published, p.Protocol)
		if p.Addr.IsValid() {
			line = p.Addr.String() + ":" + line
		}
		lines = append(lines, line)
	}
	return lines
}

func addresses(m *sim.Machine) (lines []string) {
	for _, p := range m.Addresses() {
		lines = append(lines, p.Addr.String()+" "+p.Device)
	}
	return lines
}

func (s *scenario) runs() (all []sim.Run) {
	for _, n := range s.world.Nodes {
		all = append(all, n.Machine.(*sim.Machine).Runs()...)
	}
	return all
}

// history returns one line with the starts and ends of programs since the mark, like "+web.1 -web.1".
func (s *scenario) history() string {
	type event struct {
		at   time.Time
		word string
	}
	var events []event
	for _, r := range s.runs() {
		events = append(events, event{r.Started, "+" + slot(r)}, event{r.Ended, "-" + slot(r)})
	}
	slices.SortStableFunc(events, func(a, b event) int { return a.at.Compare(b.at) })
	var words []string
	for _, e := range events {
		if e.at.After(s.marked) {
			words = append(words, e.word)
		}
	}
	return strings.Join(words, " ")
}

func (s *scenario) mark([]string) { s.marked = time.Now() }

func (s *scenario) undisturbed([]string) {
	if h := s.history(); h != "" {
		s.Fatalf("programs have started or ended since the mark: %s", h)
	}
}

// resolve asks a running task's name server for the IPv4 addresses of a name.
func (s *scenario) resolve(task, name string) (lines []string) {
	runs := s.runs()
	i := slices.IndexFunc(runs, func(r sim.Run) bool { return slot(r) == task && r.Ended.IsZero() })
	if i < 0 {
		s.Fatalf("no machine runs %s", task)
	}
	addrs, err := runs[i].Resolve(s.ctx, name)
	if os.IsTimeout(err) { // other errors are answers without an address
		s.Check(err)
	}
	for _, addr := range addrs {
		lines = append(lines, addr.String()+"\n")
	}
	return lines
}
