//go:build !linux

package machine

func kernel() (release string, memory int64) { return "", 0 }
