// Package listen opens the agent's sockets, and explains why a port or a path can't be used.
package listen

import (
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/unixsock"
)

// DefaultGroup is the group that the packages create for the users of the sockets.
const DefaultGroup = "shoal"

// GiveToGroup lets the members of a group use the API's socket. The default group
// need not be there, one that was asked for must.
func GiveToGroup(socket, name string) error {
	if name == "" {
		return nil
	}
	g, err := user.LookupGroup(name)
	if err != nil {
		if name == DefaultGroup {
			return nil
		}
		return fmt.Errorf("--socket-group %s: there is no such group: create it with 'groupadd --system %s'", name, name)
	}
	gid, err := strconv.Atoi(g.Gid)
	if err != nil {
		return fmt.Errorf("--socket-group %s has the ID %q: %w", name, g.Gid, err)
	}
	if err := os.Chown(socket, -1, gid); err != nil {
		return fmt.Errorf("--socket-group %s: %w", name, err)
	}
	return nil
}

// Unix listens on a socket that root and its group may use, at the path that a flag gives. It
// replaces the file of an agent that was killed, but not one that answers.
func Unix(flag, path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("directory of the API socket: %w", err)
	}
	if c, err := net.DialTimeout("unix", path, time.Second); err == nil {
		c.Close()
		return nil, fmt.Errorf("another agent answers at %s: stop it, or give another %s", path, flag)
	}
	if fi, err := os.Lstat(path); err == nil {
		if fi.Mode()&os.ModeSocket == 0 {
			return nil, fmt.Errorf("%s exists and is not a socket: remove it, or give another %s", path, flag)
		}
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("stale API socket: %w", err)
		}
	}
	ln, err := unixsock.Listen("unix", path, 0o660)
	if err != nil {
		return nil, fmt.Errorf("API socket: %w", err)
	}
	return ln, nil
}
