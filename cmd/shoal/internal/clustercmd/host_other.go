//go:build !linux

package clustercmd

// kernelRelease returns "": a machine without Linux is no node, so its kernel says nothing about the agent's.
func kernelRelease() string { return "" }

// totalMemory returns 0, for the same reason.
func totalMemory() uint64 { return 0 }
