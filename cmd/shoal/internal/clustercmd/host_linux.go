package clustercmd

import (
	"golang.org/x/sys/unix"
)

// kernelRelease returns what uname -r prints.
func kernelRelease() string {
	var u unix.Utsname
	_ = unix.Uname(&u)
	return unix.ByteSliceToString(u.Release[:])
}

// totalMemory returns the bytes of this machine's memory.
func totalMemory() uint64 {
	var si unix.Sysinfo_t
	_ = unix.Sysinfo(&si)
	return uint64(si.Totalram) * uint64(si.Unit)
}
