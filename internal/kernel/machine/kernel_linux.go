package machine

import "golang.org/x/sys/unix"

// kernel returns the kernel's release.
func kernel() string {
	var u unix.Utsname
	_ = unix.Uname(&u) // it fails only for a bad pointer
	return unix.ByteSliceToString(u.Release[:])
}

// Memory returns the machine's memory in bytes.
func Memory() int64 {
	var si unix.Sysinfo_t
	_ = unix.Sysinfo(&si) // it fails only for a bad pointer
	return int64(si.Totalram) * int64(si.Unit)
}
