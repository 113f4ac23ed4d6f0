package volume

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/inodeflags"
	"github.com/shoalnet/shoal/spec"
)

// dialTimeout is how long the server of a volume may take to accept a connection.
const dialTimeout = 10 * time.Second

// isMounted tells whether something is mounted at a directory, without asking its server.
func isMounted(dir string) (bool, error) {
	mounted, err := mountinfo.Mounted(dir)
	if errors.Is(err, syscall.ENOTCONN) { // a file system in user space whose program has ended
		return true, nil
	}
	return mounted, err
}

// unmount unmounts what is mounted at a directory. Containers that have it keep it.
func unmount(dir string) error {
	for {
		mounted, err := isMounted(dir)
		if errors.Is(err, os.ErrNotExist) || err == nil && !mounted {
			return nil
		}
		if err != nil {
			return err
		}
		// Detached, so that a server that does not answer holds nobody up.
		if err := detach(dir); err != nil {
			return fmt.Errorf("unmount %s: %w", dir, err)
		}
	}
}

// removeAll removes a directory, unless something is mounted in it: that is somebody's data.
func removeAll(dir string) error {
	in, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	if err != nil {
		return err
	}
	if len(in) > 0 {
		return fmt.Errorf("can't remove %s, because %s is mounted in it: unmount it first", dir, in[0].Mountpoint)
	}
	return inodeflags.RemoveAll(dir)
}

// mount mounts a volume that has options, if it isn't yet. The caller has its lock.
func (s *Store) mount(ctx context.Context, v Volume) error {
	if v.Plugin != "" {
		return s.mountPlugin(ctx, v)
	}
	if len(v.Options) == 0 {
		return nil
	}
	if spec.VolumeBind(v.Options) {
		if _, err := os.Stat(v.Path); err != nil {
			return fmt.Errorf("volume %s: its device is not on this node: %w", v.Name, err)
		}
		return nil
	}
	if mounted, err := isMounted(v.Path); mounted || err != nil {
		return err
	}
	kind, device := v.Options["type"], v.Options["device"]
	fail := func(err error) error {
		return fmt.Errorf("volume %s: mount %s (type %s, options %q): %w%s", v.Name, device, kind, hideValues(v.Options["o"]), err, hint(kind, err))
	}
	var opts []string
	for _, o := range mountOptions(v.Options["o"]) {
		if !strings.HasPrefix(o, "addr=") {
			opts = append(opts, o)
		}
	}
	if server, _ := spec.VolumeServer(v.Options); server != "" {
		addr, err := reach(ctx, server, kind, opts)
		if err != nil {
			return fail(err)
		}
		if kind == "cifs" || kind == "smb3" {
			opts = append(opts, "ip="+addr)
		} else {
			opts = append(opts, "addr="+addr)
		}
	}
	var first error
	for _, more := range versions(kind, opts) {
		m := mount.Mount{Type: kind, Source: device, Options: append(slices.Clone(opts), more...)}
		err := m.Mount(v.Path)
		// What containerd adds to the error would show the password.
		if errno := unix.Errno(0); errors.As(err, &errno) {
			err = errno
		}
		if err == nil {
			return s.foreign(v)
		}
		if first == nil {
			first = err
		}
		if !errors.Is(err, unix.EPROTONOSUPPORT) && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EINVAL) {
			break
		}
	}
	return fail(first)
}

// versions are the further options with which a mount is tried, in turn: of NFS the newest
// version that both sides know, as mount.nfs(8) does.
func versions(kind string, opts []string) [][]string {
	given := slices.ContainsFunc(opts, func(o string) bool {
		return strings.HasPrefix(o, "vers=") || strings.HasPrefix(o, "nfsvers=") || strings.HasPrefix(o, "minorversion=") || o == "v3" || strings.HasPrefix(o, "v4")
	})
	switch {
	case given:
		return [][]string{nil}
	case kind == "nfs":
		return [][]string{{"vers=4.2"}, {"vers=4.1"}, {"vers=4.0"}, {"vers=3"}}
	case kind == "nfs4":
		return [][]string{{"vers=4.2"}, {"vers=4.1"}, {"vers=4.0"}}
	}
	return [][]string{nil}
}

// reach returns the address of a server after it has accepted a connection: mount(2) would
// wait for minutes.
func reach(ctx context.Context, server, kind string, opts []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, server)
	if err != nil {
		return "", fmt.Errorf("server %s: %w", server, err)
	}
	port := "2049"
	if kind == "cifs" || kind == "smb3" {
		port = "445"
	}
	for _, o := range opts {
		if p, ok := strings.CutPrefix(o, "port="); ok {
			port = p
		}
		if o == "udp" || o == "proto=udp" || o == "proto=rdma" || o == "rdma" {
			return ips[0].String(), nil
		}
	}
	for _, ip := range ips {
		var c net.Conn
		if c, err = (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(ip.String(), port)); err == nil {
			c.Close()
			return ip.String(), nil
		}
	}
	return "", fmt.Errorf("can't connect to the server: %w", err)
}

// hint tells what to do about an error of mount(2).
func hint(kind string, err error) string {
	switch {
	case errors.Is(err, unix.ENODEV):
		return fmt.Sprintf(": this node's kernel does not know %s: load its module ('modprobe %s')", kind, strings.TrimSuffix(kind, "4"))
	case errors.Is(err, unix.EACCES), errors.Is(err, unix.EPERM):
		return ": check that the server lets this node in"
	case errors.Is(err, unix.ENOENT):
		return ": check the device"
	case errors.Is(err, unix.EINVAL):
		return ": check the options ('dmesg' may say more)"
	}
	return ""
}

// own refuses a volume that is a directory of the node with the agent's own files in it.
func (s *Store) own(v Volume) error {
	if !v.Binds() {
		return nil
	}
	return s.notOwn(v.Name, v.Path)
}

// notOwn refuses a volume's directory if the agent's own files are in it.
func (s *Store) notOwn(name, path string) error {
	dir, err := filepath.EvalSymlinks(path)
	if err != nil {
		return fmt.Errorf("volume %s: %w", name, err)
	}
	for _, h := range s.Hidden {
		if real, err := filepath.EvalSymlinks(h); err == nil {
			h = real
		}
		if below(dir, h) || below(h, dir) {
			return fmt.Errorf("volume %s: %s holds files of the agent: copy a directory below it instead", name, path)
		}
	}
	return nil
}

// below tells whether path is dir or in it.
func below(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}

// foreign refuses a volume that is the file system with the node's own volumes, and so the
// agent's keys.
func (s *Store) foreign(v Volume) error {
	var own, there unix.Stat_t
	if err := errors.Join(unix.Stat(s.Dir, &own), unix.Stat(v.Path, &there)); err != nil {
		return errors.Join(err, unmount(v.Path))
	}
	if own.Dev == there.Dev {
		return errors.Join(fmt.Errorf("volume %s: %s has the agent's own files, which are hidden from tasks", v.Name, v.Options["device"]), unmount(v.Path))
	}
	return nil
}
