package listen

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/user"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/api/access"
)

// Identify returns a ConnContext of an http.Server that attributes the calls of each connection to the account at its
// other end. inner may be nil.
func Identify(
	via string, inner func(context.Context, net.Conn) context.Context,
) func(context.Context, net.Conn) context.Context {
	return func(ctx context.Context, c net.Conn) context.Context {
		if inner != nil {
			ctx = inner(ctx, c)
		}
		if access.Attributed(ctx).Name != "" {
			return ctx
		}
		return access.Attribute(ctx, access.Actor{Name: "unix:" + account(c), Via: via})
	}
}

// noLogin is the login UID of a process that nobody has logged in to.
const noLogin = "4294967295"

// account returns who has logged in to run the process at the other end of a unix socket, also after sudo. For
// other processes it returns their user.
func account(c net.Conn) string {
	var cred *unix.Ucred
	if u, ok := c.(*net.UnixConn); ok {
		if raw, err := u.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { cred, _ = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
		}
	}
	if cred == nil {
		return "unknown"
	}
	uid := strconv.Itoa(int(cred.Uid))
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/loginuid", cred.Pid))
	if login := strings.TrimSpace(string(b)); err == nil && login != noLogin && login != "" {
		uid = login
	}
	if u, err := user.LookupId(uid); err == nil {
		return u.Username
	}
	return uid
}
