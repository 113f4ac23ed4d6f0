package nl

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"
)

// NoRoute reports whether a lookup found no route, or one of type unreachable, prohibit or blackhole.
func NoRoute(err error) bool {
	return slices.ContainsFunc([]error{unix.ENETUNREACH, unix.EHOSTUNREACH, unix.EACCES, unix.EINVAL}, func(e error) bool { return errors.Is(err, e) })
}
