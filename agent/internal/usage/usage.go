// Package usage reads how much tasks send and receive, and how much memory the machine has.
package usage

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"sync"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/kernel/machine"
)

// NodeMemory returns the memory of this machine, in bytes: sysinfo(2).
var NodeMemory = sync.OnceValue(func() uint64 { return uint64(machine.Memory()) })

// linkCounters are those of all links of a network namespace but lo.
type linkCounters struct{ rxBytes, rxPackets, txBytes, txPackets, dropped uint64 }

// readLinks reads the counters of the network namespace of a process: see
// /proc/PID/net/dev in proc(5).
func readLinks(pid int) (l linkCounters, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", pid))
	if err != nil {
		return l, err
	}
	for line := range bytes.Lines(b) {
		name, rest, ok := bytes.Cut(line, []byte(":"))
		f := bytes.Fields(rest)
		if !ok || len(f) < 16 || string(bytes.TrimSpace(name)) == "lo" {
			continue
		}
		for _, c := range []struct {
			column int
			to     *uint64
		}{{0, &l.rxBytes}, {1, &l.rxPackets}, {3, &l.dropped}, {8, &l.txBytes}, {9, &l.txPackets}, {11, &l.dropped}} {
			n, err := strconv.ParseUint(string(f[c.column]), 10, 64)
			if err != nil {
				return l, fmt.Errorf("/proc/%d/net/dev: %w", pid, err)
			}
			*c.to += n
		}
	}
	return l, nil
}

// ReadStats reads what 'shoal stats' shows of the network namespace of a process:
// readLinks, and the connections of /proc/PID/net/tcp in proc(5).
func ReadStats(pid int) (*shoalv1.StatsResponse_Task, error) {
	l, err := readLinks(pid)
	if err != nil {
		return nil, err
	}
	s := &shoalv1.StatsResponse_Task{RxBytes: l.rxBytes, RxPackets: l.rxPackets, TxBytes: l.txBytes, TxPackets: l.txPackets, Dropped: l.dropped}
	for _, file := range []string{"tcp", "tcp6"} {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", pid, file))
		if os.IsNotExist(err) {
			continue // no IPv6
		}
		if err != nil {
			return nil, err
		}
		for line := range bytes.Lines(b) {
			if f := bytes.Fields(line); len(f) > 3 && string(f[3]) == "01" { // TCP_ESTABLISHED
				s.Connections++
			}
		}
	}
	return s, nil
}
