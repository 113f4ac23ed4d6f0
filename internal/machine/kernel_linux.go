package machine

import "golang.org/x/sys/unix"

// kernel returns the kernel's release, and the bytes of memory that it has.
func kernel() (release string, memory int64) {
	var u unix.Utsname
	var si unix.Sysinfo_t
	_, _ = unix.Uname(&u), unix.Sysinfo(&si) // they fail only for a bad pointer
	return unix.ByteSliceToString(u.Release[:]), int64(si.Totalram) * int64(si.Unit)
}
