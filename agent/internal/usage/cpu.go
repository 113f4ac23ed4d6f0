package usage

import (
	"bytes"
	"os"
	"strconv"
	"time"
)

// tick is the unit of /proc/stat (USER_HZ), the same on all architectures that Go supports.
const tick = 10 * time.Millisecond

// NodeCPU returns the nanoseconds that all processors have counted since the machine started, idle time included.
// It returns 0 if that can't be read.
func NodeCPU() uint64 {
	b, _ := os.ReadFile("/proc/stat")
	line, _, _ := bytes.Cut(b, []byte("\n"))
	fields := bytes.Fields(line)
	var ticks uint64
	for i := 1; i < min(len(fields), 8); i++ { // from user to softirq, as Docker adds them
		n, _ := strconv.ParseUint(string(fields[i]), 10, 64)
		ticks += n
	}
	return ticks * uint64(tick)
}
