package stack

import (
	"path"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"

	"github.com/shoalnet/shoal/internal/base/textfile"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// This file has the settings of containers that 'docker stack' drops.

// containerSettings are those that Docker's services lack, or have only in part.
type containerSettings struct {
	security   []string
	namespaces []string
	swap       int64
	shares     int64
	cpuset     string
}

// containerSettings returns the settings of a service.
func (f *File) containerSettings(s types.ServiceConfig) (*containerSettings, error) {
	out := &containerSettings{swap: int64(s.MemSwapLimit), shares: s.CPUShares, cpuset: s.CPUSet}
	for _, n := range [][2]string{{spec.PIDNamespace, s.Pid}, {spec.IPCNamespace, s.Ipc}, {spec.UTSNamespace, s.Uts}} {
		switch key, mode := n[0], n[1]; mode {
		case "", "private", "shareable":
		case "host":
			out.namespaces = append(out.namespaces, key)
		default:
			return nil, wrong(key, "%s %s is not supported: remove it, or write '%[1]s: host' in all services that share it", key, mode)
		}
	}
	for _, option := range s.SecurityOpt {
		full, err := f.withProfile(option)
		if err != nil {
			return nil, wrongItem("security_opt", option, "security_opt %s: %w", option, err)
		}
		out.security = append(out.security, full)
	}
	return out, nil
}

// withProfile replaces the name of a file in a seccomp option by the file's text.
func (f *File) withProfile(option string) (string, error) {
	file, ok := strings.CutPrefix(strings.Replace(option, "seccomp:", "seccomp=", 1), "seccomp=")
	if !ok || file == "unconfined" || file == "builtin" || strings.HasPrefix(file, "{") {
		return option, nil
	}
	if !filepath.IsAbs(file) {
		file = filepath.Join(f.Project.WorkingDir, file)
	}
	b, err := reader.ReadFile(file)
	if err != nil {
		return "", err
	}
	return "seccomp=" + strings.TrimSpace(textfile.Decode(b)), nil
}

// set gives a spec the settings.
func (c *containerSettings) set(out *spec.ServiceSpec) {
	t := &out.Task
	t.SecurityOpt, t.HostNamespaces = c.security, c.namespaces
	t.Resources.MemorySwap, t.Resources.CPUShares, t.Resources.CpusetCPUs = c.swap, c.shares, c.cpuset
}

// literalVariables keeps the double braces in the variables of a Compose project from being read as templates.
func (f *File) literalVariables(env []string) []string {
	if f.compose {
		for i, e := range env {
			env[i] = strings.ReplaceAll(e, "{{", `{{"{{"}}`)
		}
	}
	return env
}

// createsSource reports whether a node creates the source of a bind mount if it is missing. It never does for a socket,
// because the directory would keep the socket's server from starting.
func createsSource(v types.ServiceVolumeConfig) bool {
	return v.Bind != nil && v.Bind.CreateHostPath && path.Ext(v.Source) != ".sock"
}

// bindOptions returns the options of a bind mount, or nil if it has none.
func bindOptions(v types.ServiceVolumeConfig) *mount.BindOptions {
	if v.Bind == nil {
		return nil
	}
	out := mount.BindOptions{
		Propagation: mount.Propagation(v.Bind.Propagation), CreateMountpoint: createsSource(v),
		NonRecursive:           v.Bind.Recursive == spec.RecursiveDisabled,
		ReadOnlyNonRecursive:   v.Bind.Recursive == spec.RecursiveWritable,
		ReadOnlyForceRecursive: v.Bind.Recursive == spec.RecursiveReadOnly,
	}
	if out == (mount.BindOptions{}) {
		return nil
	}
	return &out
}

// warnOfBridges warns of the networks that keep a stack on one node.
func (f *File) warnOfBridges() {
	for _, key := range f.usedNetworks() {
		if n := f.Project.Networks[key]; n.Driver == spec.DriverBridge && !bool(n.External) {
			f.warn("%s: network %s is a bridge of one node, so all its replicas run there, and it carries no published ports: "+
				"write 'driver: overlay', or add --compose", f.sources.Place("networks", key, "driver"), key)
		}
	}
}
