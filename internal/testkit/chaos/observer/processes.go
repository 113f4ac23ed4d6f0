package observer

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/proc"
)

// Process is a running whoami.
type Process struct {
	PID     int
	Version string
	Netns   string // as /proc names it: net:[INODE]
	Node    string // for the caller to set
}

func (p Process) String() string { return p.Version + " on " + p.Node }

// Processes returns the programs of a service that write to the journal. A version's name is its service's, a dash and more.
func (j Journal) Processes(service string) (found []Process, _ error) {
	pids, err := proc.PIDs()
	for _, pid := range pids {
		dir := fmt.Sprint("/proc/", pid)
		if name, _ := os.ReadFile(dir + "/comm"); string(name) != "whoami\n" {
			continue
		}
		environ, _ := os.ReadFile(dir + "/environ") // empty once the process has ended
		env := strings.Split(string(environ), "\x00")
		i := slices.IndexFunc(env, func(v string) bool { return strings.HasPrefix(v, VersionVar+"="+service+"-") })
		netns, gone := os.Readlink(dir + "/ns/net")
		if i >= 0 && gone == nil && slices.Contains(env, JournalVar+"="+string(j)) {
			found = append(found, Process{PID: pid, Version: strings.TrimPrefix(env[i], VersionVar+"="), Netns: netns})
		}
	}
	return found, err
}
