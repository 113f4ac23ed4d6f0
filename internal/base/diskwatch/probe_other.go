//go:build !linux

package diskwatch

// probe does nothing: agents run only on Linux.
func probe(string, string, bool) error { return nil }
