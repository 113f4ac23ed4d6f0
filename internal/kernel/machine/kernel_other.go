//go:build !linux

package machine

func kernel() string { return "" }

// Memory returns 0: only nodes report their memory.
func Memory() int64 { return 0 }
