package spec

import (
	"fmt"
	"slices"
	"strings"
)

// Namespaces that a container can share with its node, by the names of docker run's flags.
const (
	PIDNamespace = "pid"
	IPCNamespace = "ipc"
	UTSNamespace = "uts"
)

// ParseHostNamespaces reads the values of --pid, --ipc and --uts, and returns the namespaces that a
// container has from its node.
func ParseHostNamespaces(pid, ipc, uts string) ([]string, error) {
	var out []string
	for _, f := range []struct {
		name, value string
		own         []string // values that stand for a namespace of the container
	}{{PIDNamespace, pid, []string{"", "private"}}, {IPCNamespace, ipc, []string{"", "private", "shareable", "none"}}, {UTSNamespace, uts, []string{"", "private"}}} {
		switch {
		case f.value == "host":
			out = append(out, f.name)
		case f.value == SharedNetwork && f.name != UTSNamespace:
			return nil, fmt.Errorf("--%s %s: the container's name is missing: use container:NAME", f.name, f.value)
		case strings.HasPrefix(f.value, SharedNetwork):
			return nil, fmt.Errorf("--%s %s: a container can't share this namespace of another container: use --%s host, or omit it", f.name, f.value, f.name)
		case !slices.Contains(f.own, f.value) && f.name != UTSNamespace:
			return nil, fmt.Errorf("--%s %q: use host or container:NAME, or omit it", f.name, f.value)
		case !slices.Contains(f.own, f.value):
			return nil, fmt.Errorf("--%s %q: use host, or omit it", f.name, f.value)
		}
	}
	return out, nil
}

func (c Container) validateHost() error {
	for _, n := range c.HostNamespaces {
		if n != PIDNamespace && n != IPCNamespace && n != UTSNamespace {
			return fmt.Errorf("the node's namespace %q can't be shared: use pid, ipc or uts", n)
		}
	}
	for k := range c.Sysctls {
		of := IPCNamespace
		if k == "kernel.domainname" {
			of = UTSNamespace
		}
		if !strings.HasPrefix(k, "net.") && slices.Contains(c.HostNamespaces, of) {
			return fmt.Errorf("sysctl %s would apply to the whole node with --%s host: omit one of them", k, of)
		}
	}
	return nil
}
