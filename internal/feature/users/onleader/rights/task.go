package rights

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/spec"
)

// defaultCaps are those that every container has.
var defaultCaps = strings.Fields("AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW " +
	"SETFCAP SETGID SETPCAP SETUID SYS_CHROOT")

var (
	harmlessSecurity = regexp.MustCompile(`^(no-new-privileges([:=](true|false))?|seccomp[:=]builtin)$`)
	tmpfsOption      = regexp.MustCompile(`^((no)?(exec|suid|dev)|(no|rel)atime|ro|rw|(uid|gid|nr_inodes|size|mode)=\w+)$`)
)

// task checks what a service's tasks get of their node and of the cluster. It returns an error, or nil, for each.
func (s *Scope) task(t *shoalv1.TaskSpec, service string, runsNothing bool) []error {
	c := t.GetContainer()
	errs := []error{s.ownLabels(t.GetLabels())}
	if c.GetImage() == "" && !runsNothing {
		errs = append(errs, s.needs(spec.GrantHostTask, "", "run a program of the node, without an image"))
	}
	if c.GetImage() != "" {
		errs = append(errs, s.mayRun(c.GetImage()))
	}
	if c.GetPull() == spec.PullAlways {
		errs = append(errs, s.mayPull(c.GetImage()))
	}
	if c.GetPrivileged() {
		errs = append(errs, s.needs(spec.GrantPrivileged, "", "run a privileged container"))
	}
	for _, name := range c.GetCapAdd() {
		if name = spec.CapabilityName(name); !slices.Contains(defaultCaps, name) {
			errs = append(errs, s.needs(spec.GrantCap, name, "add the capability %s", name))
		}
	}
	for _, o := range c.GetSecurityOpt() {
		if !harmlessSecurity.MatchString(o) {
			errs = append(errs, s.needs(spec.GrantSecurityOpt, o, "use the security option %.60s", o))
		}
	}
	for _, d := range c.GetDevices() {
		host, _, _ := strings.Cut(d, ":")
		errs = append(errs, s.needs(spec.GrantDevice, host, "use the device %s", host))
	}
	for _, ns := range c.GetHostNamespaces() {
		errs = append(errs, s.needs(spec.GrantNamespace, ns, "use the node's %s namespace", ns))
	}
	if t.GetResources().GetOomScoreAdj() < 0 {
		errs = append(errs, s.needs(spec.GrantOOMScore, "", "lower the OOM score"))
	}
	if a := t.GetLog().GetAddress(); a != "" {
		errs = append(errs, s.needs(spec.GrantLogAddress, a, "have the node send logs to %s", a))
	}
	for _, m := range c.GetMounts() {
		errs = append(errs, s.mount(m, service, c.GetApi() == spec.APIReadOnly))
	}
	for _, r := range t.GetSecrets() {
		errs = append(errs, s.blob(spec.KindSecret, r))
	}
	for _, r := range t.GetConfigs() {
		errs = append(errs, s.blob(spec.KindConfig, r))
	}
	return errs
}

func (s *Scope) blob(kind spec.BlobKind, r *shoalv1.BlobRef) error {
	b, err := s.st.Blob(kind, cmp.Or(r.Id, r.Name))
	if err != nil {
		return err
	}
	r.Id = b.ID
	return s.mayUse(string(kind), b.Name, b.Labels)
}

func (s *Scope) mount(m *shoalv1.Mount, service string, readOnlyAPI bool) error {
	if i := slices.IndexFunc(m.Options, func(o string) bool { return !tmpfsOption.MatchString(o) }); i >= 0 {
		return s.needs(spec.GrantPrivileged, "", "use the mount option %.60s", m.Options[i])
	}
	switch m.Type {
	case spec.MountTmpfs:
		return nil
	case spec.MountBind:
		return s.bind(m, readOnlyAPI)
	case spec.MountVolume:
		if err := s.volumeKind(m.Driver, m.DriverOpts, m.Labels); err != nil || m.Source == "" {
			return err
		}
		return s.useVolume(m.Source, service, !m.ReadOnly)
	}
	return s.unclassified()
}

func (s *Scope) bind(m *shoalv1.Mount, readOnlyAPI bool) error {
	socket := spec.Mount{Type: m.Type, Source: m.Source}.OfDockerSocket()
	switch {
	case socket && readOnlyAPI:
		return nil
	case socket: // mounting a socket read-only takes nothing from it
		return s.needs(spec.GrantBind, path.Clean(m.Source), "mount Docker's socket, unless the service has the label "+
			"%s=%s", spec.LabelAPI, spec.APIReadOnly)
	case strings.Contains(m.Source, "{{") || slices.Contains(strings.Split(m.Source, "/"), ".."):
		return access.Refusal("user %s may not bind-mount %s: write the path without templates and '..'",
			s.user.Name, m.Source)
	}
	g := spec.BindGrant(m.Source, m.ReadOnly && m.Recursive != spec.RecursiveWritable)
	return s.needs(g.Kind, g.Value, "bind-mount %s of the node", m.Source)
}

// volumeKind checks how a volume is made. Options of the local driver can mount any directory or device of the node.
func (s *Scope) volumeKind(driver string, options, labels map[string]string) error {
	switch {
	case cmp.Or(driver, "local") != "local":
		return cmp.Or(s.needs(spec.GrantVolumeDriver, driver, "use the volume driver %s", driver), s.ownLabels(labels))
	case len(options) > 0:
		return cmp.Or(s.needs(spec.GrantVolumeOptions, "", "give a volume options"), s.ownLabels(labels))
	}
	return s.ownLabels(labels)
}
