package usage

import (
	"fmt"
	"os"
	"runtime"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// Machine returns the processor time and the memory of this machine. What can't be read is 0.
func Machine() *shoalv1.StatsResponse_Machine {
	m := &shoalv1.StatsResponse_Machine{Cpus: uint32(runtime.NumCPU()), CpuNs: NodeCPU(), Memory: NodeMemory()}
	stat, _ := os.ReadFile("/proc/stat")
	var user, nice, system, idle, waiting uint64
	_, _ = fmt.Sscanf(string(stat), "cpu %d %d %d %d %d", &user, &nice, &system, &idle, &waiting)
	m.IdleNs = (idle + waiting) * uint64(tick)
	memory, _ := os.ReadFile("/proc/meminfo")
	_, available, _ := strings.Cut(string(memory), "MemAvailable:")
	_, _ = fmt.Sscan(available, &m.MemoryAvailable)
	m.MemoryAvailable <<= 10
	return m
}
