// Package machine describes the machine that a program runs on.
package machine

import (
	"os"
	"runtime"
	"strings"
	"sync"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// Describe returns this machine. Without Linux, it has no kernel release and no memory.
func Describe() *shoalv1.Machine {
	return &shoalv1.Machine{
		System: system(), Arch: runtime.GOARCH, Cpus: int32(runtime.NumCPU()), Kernel: kernel(), Memory: Memory(),
	}
}

// system returns the name of the distribution.
var system = sync.OnceValue(func() string {
	found := "Linux"
	b, _ := os.ReadFile("/etc/os-release") // some systems have none
	for line := range strings.Lines(string(b)) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "PRETTY_NAME="); ok {
			found = strings.ToValidUTF8(strings.Trim(name, `"'`), "?")
		}
	}
	return found
})
