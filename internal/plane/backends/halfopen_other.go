//go:build !linux

package backends

import "syscall"

// halfOpen does nothing, because no node runs here.
func halfOpen(string, string, syscall.RawConn) error { return nil }
