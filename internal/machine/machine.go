// Package machine describes the machine that a program runs on.
package machine

import (
	"os"
	"runtime"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// Describe returns this machine. Without Linux, it has no kernel release and no memory.
func Describe() *shoalv1.Machine {
	m := &shoalv1.Machine{System: "Linux", Arch: runtime.GOARCH, Cpus: int32(runtime.NumCPU())}
	m.Kernel, m.Memory = kernel()
	b, _ := os.ReadFile("/etc/os-release") // some systems have none
	for line := range strings.Lines(string(b)) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "PRETTY_NAME="); ok {
			m.System = strings.ToValidUTF8(strings.Trim(name, `"'`), "?")
		}
	}
	return m
}
