package spec

import (
	"cmp"
	"path"
	"slices"
	"strings"
)

// Storage is what a node has found at one mount of a replica. The managers know neither images nor the nodes' file systems.
type Storage struct {
	Path string `json:"path,omitempty" level:"30"` // in the container
	Kind string `json:"kind,omitempty" level:"30"` // StorageLocal, …; empty with Volume
	// Volume is the name that the node has given to a volume without one. The replica's successors inherit that volume.
	Volume string `json:"volume,omitempty" level:"30"`
}

// Kinds of [Storage].
const (
	StorageLocal  = "local"  // only this node has the files
	StorageShared = "shared" // other nodes can mount the same files
	StoragePlugin = "plugin" // a volume plugin has the files, and is taken to share them
	StorageNone   = "none"   // no data: a socket, a device, or a file system of the kernel
)

// MaxStorage is of how many mounts of a task the managers take the Storage.
const MaxStorage = 1000

// SharedFileSystem reports whether several machines mount a file system at once. kind is its name in mount(8).
func SharedFileSystem(kind string) bool { return slices.Contains(sharedFileSystems, kind) }

var sharedFileSystems = strings.Fields(`nfs nfs4 cifs smb3 smbfs ceph glusterfs lustre gfs2 ocfs2 beegfs gpfs afs 9p virtiofs
	moosefs fuse.ceph fuse.ceph-fuse fuse.glusterfs fuse.sshfs fuse.juicefs fuse.mfs fuse.moosefs fuse.lizardfs
	fuse.seaweedfs fuse.s3fs fuse.rclone`)

// Scratch reports whether programs expect a directory to be empty after a boot.
func Scratch(dir string) bool {
	return slices.Contains([]string{"/tmp", "/var/tmp", "/run", "/var/run"}, path.Clean(dir))
}

// ofMachine reports whether a path of a node is a part of its system, and so has no data of a service.
func ofMachine(source string) bool {
	top, _, _ := strings.Cut(source[1:], "/")
	transient := Scratch(source) || strings.HasSuffix(source, ".sock")
	return transient || slices.Contains([]string{"", "proc", "sys", "dev"}, top) ||
		slices.Contains([]string{"/etc/localtime", "/etc/timezone", "/etc/hosts", "/etc/resolv.conf", "/etc/machine-id",
			"/usr/share/zoneinfo", "/lib/modules"}, source)
}

// IsDirectory reports whether the name of a [VolumeUse] is a path of the node. That can also be a file or a disk.
func IsDirectory(name string) bool { return strings.HasPrefix(name, "/") }

// DataName says what a name of a [VolumeUse] stands for, like "volume pg" or "directory /srv/db".
func DataName(name string) string {
	if IsDirectory(name) {
		return "directory " + name
	}
	return "volume " + name
}

// directory returns the path of the node whose files a mount shows, or "".
func (m Mount) directory() string {
	switch device := m.DriverOpts["device"]; {
	case m.Type == MountBind && IsDirectory(m.Source):
		return path.Clean(m.Source)
	case m.Type == MountVolume && IsDirectory(device) && m.StorageKind() == "":
		return path.Clean(device)
	}
	return ""
}

// DataSource returns the path of the node that a mount shows, or else its volume's name. Templates aren't expanded.
func (m Mount) DataSource() string { return cmp.Or(m.directory(), m.Source) }

// StorageKind returns the kind of [Storage] that follows from a mount's settings. It returns "" if only a node can tell.
func (m Mount) StorageKind() string {
	switch {
	case m.Type == MountBind && IsDirectory(m.Source) && ofMachine(path.Clean(m.Source)):
		return StorageNone
	case m.Type == MountTmpfs, m.DriverOpts["type"] == "tmpfs":
		return StorageNone
	case VolumePlugin(m.Driver) != "":
		return StoragePlugin
	case SharedFileSystem(m.DriverOpts["type"]) && !VolumeBind(m.DriverOpts):
		return StorageShared
	}
	return ""
}

// DataUse returns how the replica in a slot uses the volume or directory of a mount. It returns false for a mount
// without a source, and if the source changes with the task or its node.
func (s *Service) DataUse(m Mount, slot int) (VolumeUse, bool) {
	m.Source = m.DataSource()
	if m.Source == "" {
		return VolumeUse{}, false
	}
	name, own, ok := s.source(m, slot)
	return VolumeUse{Name: name, Writes: !m.ReadOnly, Own: own}, ok
}
