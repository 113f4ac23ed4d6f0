package spec

import (
	"crypto/sha256"
	"encoding/csv"
	"encoding/hex"
	"fmt"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Mount is one thing mounted in a container.
type Mount struct {
	Type        string            `json:"type"`             // MountBind, …
	Source      string            `json:"source,omitempty"` // path on the node, or name of a volume; empty: a volume without a name
	Target      string            `json:"target"`           // absolute path in the container; compare Path
	ReadOnly    bool              `json:"read_only,omitempty"`
	NoCopy      bool              `json:"no_copy,omitempty"`     // a new volume starts empty, not with what the image has there
	Propagation string            `json:"propagation,omitempty"` // of a bind; empty: rprivate
	CreateSrc   bool              `json:"create_src,omitempty"`  // make a bind's source a directory if it is not there (-v does)
	Size        int64             `json:"size,omitempty"`        // of a tmpfs, bytes; 0: no limit
	Mode        uint32            `json:"mode,omitempty"`        // of a tmpfs; 0: 1777
	Options     []string          `json:"options,omitempty"`     // further mount options of a tmpfs
	Driver      string            `json:"driver,omitempty"`      // of a volume; empty: local
	Labels      map[string]string `json:"labels,omitempty"`      // of a volume that is made

	DriverOpts map[string]string `json:"driver_opts,omitempty" level:"5"` // of a volume that is made: see ValidateVolumeOptions
	Subpath    string            `json:"subpath,omitempty" level:"5"`     // directory or file in a volume to mount instead of all of it
	Recursive  string            `json:"recursive,omitempty" level:"5"`   // of a bind: RecursiveEnabled ("") and so on
}

// Types of mounts, in Docker's words.
const (
	MountBind   = "bind"
	MountVolume = "volume"
	MountTmpfs  = "tmpfs"
)

// What a bind mount does with the file systems that are mounted below its source, in the
// words of Docker's bind-recursive.
const (
	RecursiveEnabled  = "enabled"  // they are mounted, too, and read-only if the mount is
	RecursiveDisabled = "disabled" // they are not mounted
	RecursiveWritable = "writable" // they are mounted, and writable though the mount is read-only
	RecursiveReadOnly = "readonly" // as enabled, of a mount that must be read-only
)

// Path returns the target without trailing slashes and the like. Two mounts are at the same
// place if their Paths are equal.
func (m Mount) Path() string { return path.Clean(m.Target) }

// At tells whether the mount is at a path, however either is written.
func (m Mount) At(target string) bool { return m.Path() == path.Clean(target) }

// Validate reports the first thing wrong.
func (m Mount) Validate() error {
	m = m.example() // templates are checked with their service
	if !path.IsAbs(m.Target) {
		return fmt.Errorf("mount target %q: want an absolute path in the container", m.Target)
	}
	if strings.ContainsRune(m.Target+m.Source+m.Subpath, 0) {
		return fmt.Errorf("mount at %q: a path holds a NUL byte", m.Target)
	}
	if m.Path() == "/" {
		return fmt.Errorf("mount target / is the container's root: use a subdirectory")
	}
	if m.Type != MountVolume && (len(m.DriverOpts) > 0 || m.Subpath != "") {
		return fmt.Errorf("mount at %s: volume-opt and volume-subpath need type=volume", m.Target)
	}
	if m.Type != MountBind && m.Recursive != "" {
		return fmt.Errorf("mount at %s: bind-recursive needs type=bind", m.Target)
	}
	switch m.Type {
	case MountBind:
		return m.validateBind()
	case MountVolume:
		if m.Source != "" {
			if err := ValidateVolumeName(m.Source); err != nil {
				return err
			}
		}
		if err := ValidateVolumeDriver(m.Driver); err != nil {
			return err
		}
		if m.Subpath != "" && (path.IsAbs(m.Subpath) || slices.Contains(strings.Split(m.Subpath, "/"), "..")) {
			return fmt.Errorf("volume-subpath %q: want a relative path in the volume, without '..'", m.Subpath)
		}
		return ValidateDriverOptions(m.Driver, m.DriverOpts)
	case MountTmpfs:
		if m.Source != "" {
			return fmt.Errorf("a tmpfs at %s has no source: leave %q out", m.Target, m.Source)
		}
		if m.Size < 0 {
			return fmt.Errorf("size %d of the tmpfs at %s is negative", m.Size, m.Target)
		}
	default:
		return fmt.Errorf("mount type %q: use bind, volume or tmpfs", m.Type)
	}
	return nil
}

func (m Mount) validateBind() error {
	if !path.IsAbs(m.Source) {
		return fmt.Errorf("bind mount %q at %s: want an absolute path on the node as its source", m.Source, m.Target)
	}
	switch m.Propagation {
	case "", "private", "rprivate", "slave", "rslave", "shared", "rshared":
	default:
		return fmt.Errorf("bind propagation %q: use private, rprivate, slave, rslave, shared or rshared", m.Propagation)
	}
	switch m.Recursive {
	case "", RecursiveEnabled, RecursiveDisabled:
	case RecursiveWritable, RecursiveReadOnly:
		if !m.ReadOnly {
			return fmt.Errorf("bind-recursive=%s at %s is for read-only mounts: add readonly", m.Recursive, m.Target)
		}
		if m.Recursive == RecursiveReadOnly && m.Propagation != "" && m.Propagation != "rprivate" {
			return fmt.Errorf("bind-recursive=readonly at %s needs bind-propagation=rprivate: later mounts below it would be writable", m.Target)
		}
	default:
		return fmt.Errorf("bind-recursive=%s: use enabled, disabled, writable or readonly", m.Recursive)
	}
	return nil
}

var volumeRE = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)

// ValidateVolumeName reports what is wrong with the name of a volume (Docker's
// rule).
func ValidateVolumeName(name string) error {
	if !volumeRE.MatchString(name) || len(name) > 255 {
		return fmt.Errorf("volume name %q: use two or more of letters, digits, '_', '.' and '-', the first a letter or digit; a directory of the node is given by its whole path", name)
	}
	return nil
}

// volumeTypes are the file systems that a volume's option type may name.
var volumeTypes = []string{"btrfs", "ceph", "cifs", "ext4", "nfs", "nfs4", "none", "smb3", "tmpfs", "xfs"}

// ValidateVolumeOptions reports what is wrong with the options of a volume. They are those
// of Docker's driver local: type and device, as in mount(8), and o, the options of the mount.
func ValidateVolumeOptions(opts map[string]string) error {
	if len(opts) == 0 {
		return nil
	}
	for _, k := range slices.Sorted(maps.Keys(opts)) {
		if strings.ContainsRune(opts[k], 0) || len(opts[k]) > 4000 {
			return fmt.Errorf("volume option %s: its value holds a NUL byte or is longer than 4000 bytes", k)
		}
		switch k {
		case "type", "device", "o":
		case "size":
			return fmt.Errorf("volume option size is not supported: use type=tmpfs with o=size=…, or a file system of that size")
		default:
			return fmt.Errorf("volume option %s is unknown: use type, device and o", k)
		}
	}
	kind, device := opts["type"], opts["device"]
	if device == "" || kind == "" {
		return fmt.Errorf("volume options need both type and device, like type=nfs and device=:/exports/data with o=addr=SERVER")
	}
	if strings.Contains(kind+device, "{{") {
		return nil // a template: known when a task has it
	}
	if kind == "bind" {
		kind = "none"
	}
	if !slices.Contains(volumeTypes, kind) {
		return fmt.Errorf("volume option type=%s is not supported: use one of %s", kind, strings.Join(volumeTypes, ", "))
	}
	bind := VolumeBind(opts)
	if kind == "none" && !bind {
		return fmt.Errorf("volume option type=none needs o=bind")
	}
	if bind && !path.IsAbs(device) {
		return fmt.Errorf("volume option device=%s: want an absolute path on the node", device)
	}
	switch kind {
	case "nfs", "nfs4", "cifs", "smb3":
		server, dir := VolumeServer(opts)
		if dir == "" {
			return fmt.Errorf("volume option device=%s: want :/PATH of an NFS server, or //SERVER/SHARE of CIFS", device)
		}
		if server == "" {
			return fmt.Errorf("volume option device=%s names no server: add o=addr=SERVER", device)
		}
	}
	return nil
}

// VolumeBind tells whether the options of a volume make it a directory of the node.
func VolumeBind(opts map[string]string) bool {
	return opts["type"] == "bind" || slices.ContainsFunc(strings.Split(opts["o"], ","), func(o string) bool { return o == "bind" || o == "rbind" })
}

// VolumeServer returns the server of a volume on the network, by the option addr or by its
// device, and its path there.
func VolumeServer(opts map[string]string) (server, dir string) {
	switch device := opts["device"]; opts["type"] {
	case "nfs", "nfs4":
		if i := strings.Index(device, ":/"); i >= 0 { // an IPv6 address has colons, too
			server, dir = strings.Trim(device[:i], "[]"), device[i+1:]
		}
	case "cifs", "smb3":
		if u, err := url.Parse(strings.ReplaceAll(device, `\`, "/")); err == nil {
			server, dir = u.Hostname(), u.Path
		}
	}
	for _, o := range strings.Split(opts["o"], ",") {
		if a, ok := strings.CutPrefix(o, "addr="); ok {
			server = a
		}
	}
	return server, dir
}

// ParseMount reads the value of --mount: a line of comma-separated KEY=VALUE.
func ParseMount(s string) (Mount, error) {
	m := Mount{Type: MountVolume}
	fields, err := csv.NewReader(strings.NewReader(s)).Read()
	if err != nil {
		return m, fmt.Errorf("mount %q: %w", s, err)
	}
	for _, f := range fields {
		if err := m.set(f); err != nil {
			return m, err
		}
	}
	if m.Target == "" {
		return m, fmt.Errorf("mount %q has no target: add target=/PATH", s)
	}
	return m.clean()
}

// set reads one KEY=VALUE of --mount.
func (m *Mount) set(field string) (err error) {
	k, v, has := strings.Cut(field, "=")
	k = strings.ToLower(strings.TrimSpace(k))
	flag := func(to *bool) error {
		if *to = true; !has {
			return nil
		}
		if *to, err = strconv.ParseBool(v); err != nil {
			return fmt.Errorf("mount option %s=%q: use true or false", k, v)
		}
		return nil
	}
	pair := func(to *map[string]string) error {
		name, value, _ := strings.Cut(v, "=")
		if *to == nil {
			*to = map[string]string{}
		}
		(*to)[name] = value
		return nil
	}
	switch k {
	case "type":
		m.Type = strings.ToLower(v)
	case "source", "src":
		m.Source = v
	case "target", "dst", "destination":
		m.Target = v
	case "readonly", "ro":
		return flag(&m.ReadOnly)
	case "volume-nocopy":
		return flag(&m.NoCopy)
	case "volume-driver":
		m.Driver = v
	case "volume-label":
		return pair(&m.Labels)
	case "volume-opt":
		return pair(&m.DriverOpts)
	case "volume-subpath":
		m.Subpath = v
	case "bind-propagation":
		m.Propagation = v
	case "bind-recursive":
		m.Recursive = v
	case "bind-nonrecursive": // Docker's older word
		var non bool
		if err := flag(&non); err != nil {
			return err
		}
		if non {
			m.Recursive = RecursiveDisabled
		}
	case "tmpfs-size":
		if m.Size, err = ParseBytes(v); err != nil {
			return fmt.Errorf("mount option tmpfs-size: %w", err)
		}
	case "tmpfs-mode":
		n, err := strconv.ParseUint(v, 8, 12)
		if err != nil {
			return fmt.Errorf("mount option tmpfs-mode=%q: want octal digits, like 1777", v)
		}
		m.Mode = uint32(n)
	case "consistency": // of Docker Desktop
	default:
		return fmt.Errorf("mount option %q is unknown: use type, source, target, readonly, bind-propagation, bind-recursive, volume-nocopy, volume-driver, volume-opt, volume-subpath, volume-label, tmpfs-size or tmpfs-mode", k)
	}
	return nil
}

// clean returns the mount that a user has typed with its paths as they are compared, or
// the first thing wrong.
func (m Mount) clean() (Mount, error) {
	if err := m.Validate(); err != nil {
		return m, err
	}
	m.Target = m.Path()
	if m.Recursive == RecursiveEnabled {
		m.Recursive = "" // older managers don't know the field
	}
	return m, nil
}

// ParseVolume reads the value of -v: [SOURCE:]TARGET[:OPTIONS].
func ParseVolume(s string) (Mount, error) {
	parts := strings.Split(s, ":")
	m := Mount{Type: MountVolume}
	switch len(parts) {
	case 1:
		m.Target = parts[0]
	case 2, 3:
		m.Source, m.Target = parts[0], parts[1]
		if m.Source == "" {
			return m, fmt.Errorf("volume %q names no source: leave the colon out, or name a volume or path", s)
		}
	default:
		return m, fmt.Errorf("volume %q: want [SOURCE:]TARGET[:OPTIONS]", s)
	}
	if path.IsAbs(m.Source) {
		m.Type, m.CreateSrc = MountBind, true
	}
	if len(parts) == 3 {
		for _, o := range strings.Split(parts[2], ",") {
			switch o {
			case "ro":
				m.ReadOnly = true
			case "rw", "z", "Z", "consistent", "cached", "delegated":
			case "nocopy":
				m.NoCopy = true
			case "private", "rprivate", "slave", "rslave", "shared", "rshared":
				m.Propagation = o
			default:
				return m, fmt.Errorf("volume %q: option %q is unknown: use ro, rw, nocopy or a propagation like rslave", s, o)
			}
		}
	}
	return m.clean()
}

// ParseTmpfs reads the value of --tmpfs: TARGET[:OPTIONS].
func ParseTmpfs(s string) (Mount, error) {
	target, opts, _ := strings.Cut(s, ":")
	m := Mount{Type: MountTmpfs, Target: target}
	for _, o := range strings.Split(opts, ",") {
		k, v, _ := strings.Cut(o, "=")
		var err error
		switch k {
		case "", "rw":
		case "ro":
			m.ReadOnly = true
		case "size":
			if m.Size, err = ParseBytes(v); err != nil {
				return m, fmt.Errorf("tmpfs %q: %w", s, err)
			}
		case "mode":
			n, err := strconv.ParseUint(v, 8, 12)
			if err != nil {
				return m, fmt.Errorf("tmpfs %q: mode %q: want octal digits, like 1777", s, v)
			}
			m.Mode = uint32(n)
		case "exec", "noexec", "suid", "nosuid", "dev", "nodev", "uid", "gid", "nr_inodes", "noatime", "relatime":
			m.Options = append(m.Options, o)
		default:
			return m, fmt.Errorf("tmpfs %q: option %q is unknown", s, k)
		}
	}
	return m.clean()
}

// VolumeName is the name of a mount's volume. One without a name belongs to a single task, by its ID, and is
// the same when that task is restarted.
func (m Mount) VolumeName(task string) string {
	if m.Source != "" {
		return m.Source
	}
	sum := sha256.Sum256([]byte(task + " " + m.Target))
	return hex.EncodeToString(sum[:])
}
