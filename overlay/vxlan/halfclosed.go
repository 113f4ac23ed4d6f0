package vxlan

import (
	"errors"
	"io/fs"
	"strconv"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// The host's conntrack translates connections to published ports and to the outside. By default it forgets a
// half-closed one after 60 s, and with it a late answer.
const (
	closeWait     = "net.netfilter.nf_conntrack_tcp_timeout_close_wait"
	minHalfClosed = 3600 // seconds, as in the networks' namespaces
)

// tooShort reports whether a value of closeWait has to be raised.
func tooShort(value string) bool {
	seconds, err := strconv.Atoi(value)
	return err == nil && seconds < minHalfClosed
}

// keepHalfClosed raises closeWait in the calling thread's namespace. A larger value stays.
func keepHalfClosed() error {
	value, err := nl.Sysctl(closeWait)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !tooShort(value) {
		return nil
	} else if err != nil {
		return err
	}
	return nl.SetSysctl(closeWait, strconv.Itoa(minHalfClosed))
}
