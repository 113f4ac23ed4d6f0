package listen

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	errAddrInUse    = unix.EADDRINUSE
	errAddrNotAvail = unix.EADDRNOTAVAIL
)

// CheckUDP returns an error if a UDP port is taken. One that no process holds
// is the kernel's own, a VXLAN device's, which can be shared.
func CheckUDP(what string, addr netip.AddrPort, flag string) error {
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(addr))
	if err == nil {
		return c.Close()
	}
	if what == "VXLAN" && PortOwner("udp", addr.Port()) == "" {
		return nil
	}
	return Explain(what, "udp", addr, flag, err)
}

// PortOwner names a program of this machine that holds a port, "" when there
// is none or it can't be found (proc(5): /proc/net/tcp, /proc/PID/fd).
func PortOwner(proto string, port uint16) string {
	inodes := map[string]bool{}
	for _, file := range []string{"/proc/net/" + proto, "/proc/net/" + proto + "6"} {
		f, err := os.Open(file)
		if err != nil {
			continue
		}
		sc := bufio.NewScanner(f)
		for sc.Scan() {
			fs := strings.Fields(sc.Text())
			if len(fs) < 10 || !strings.HasSuffix(fs[1], fmt.Sprintf(":%04X", port)) {
				continue
			}
			if proto == "tcp" && fs[3] != "0A" { // TCP_LISTEN
				continue
			}
			inodes["socket:["+fs[9]+"]"] = true
		}
		f.Close()
	}
	if len(inodes) == 0 {
		return ""
	}
	fds, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, fd := range fds {
		if l, err := os.Readlink(fd); err == nil && inodes[l] {
			pid := strings.Split(fd, "/")[2]
			comm, _ := os.ReadFile("/proc/" + pid + "/comm")
			return fmt.Sprintf("%s (pid %s)", strings.TrimSpace(string(comm)), pid)
		}
	}
	return ""
}

// NotLocalError says that no interface of this machine has an address.
type NotLocalError struct{ Addr netip.Addr }

func (e *NotLocalError) Error() string {
	return fmt.Sprintf("address %s is not one of this machine's: give one of its own with --advertise-addr", e.Addr)
}

// Explain returns the error for a port that can't be listened on, with its owner and the flag to change.
func Explain(what, proto string, addr netip.AddrPort, flag string, err error) error {
	owner := ""
	if o := PortOwner(proto, addr.Port()); o != "" {
		owner = " by " + o
	}
	if errors.Is(err, errAddrInUse) {
		return fmt.Errorf("%s port %s/%s is in use%s: stop that program, or %s PORT", what, strconv.Itoa(int(addr.Port())), proto, owner, how(flag))
	}
	if errors.Is(err, errAddrNotAvail) {
		return &NotLocalError{Addr: addr.Addr()}
	}
	return fmt.Errorf("listen on %s %s: %w", proto, addr, err)
}

// how says where a flag is given: the VXLAN port is the whole cluster's, and
// fixed when that is made.
func how(flag string) string {
	if flag == DataPathPortFlag {
		return "create the cluster with 'shoal init' " + flag
	}
	return "start the agent with " + flag
}

// DataPathPortFlag is the flag that sets the VXLAN port.
const DataPathPortFlag = "--data-path-port"
