package ipvs

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	mathbits "math/bits"
	"os"
	"os/exec"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

const (
	sizeOption = "conn_tab_bits"
	// memoryPerBucket is conntrack's measure, too. A bucket itself takes 8 bytes.
	memoryPerBucket = 16 << 10
	// Kernels before 6.4 take no more than mostBits.
	leastBits, mostBits = 14, 20
)

// tableBits returns the size of IPVS's table of connections for a machine's memory, as a power of two.
func tableBits(memory uint64) int {
	return min(max(mathbits.Len64(memory/memoryPerBucket), leastBits), mostBits)
}

// loadModules loads IPVS with a table that fits the machine, unless modprobe's configuration has a size.
func loadModules() (output []byte, err error) {
	var machine unix.Sysinfo_t
	plan, _ := exec.Command("modprobe", "--show-depends", "ip_vs").Output() // the last command reports all errors
	if !bytes.Contains(plan, []byte(sizeOption)) && unix.Sysinfo(&machine) == nil {
		size := tableBits(uint64(machine.Totalram) * uint64(machine.Unit)) //nolint:unconvert // 32 bits on some platforms
		_ = exec.Command("modprobe", "ip_vs", sizeOption+"="+strconv.Itoa(size)).Run()
	}
	return exec.Command("modprobe", "-a", "ip_vs", "ip_vs_rr").CombinedOutput()
}

// Fill returns how many entries some namespaces have in the table of connections that all share, and its buckets.
func (*Dataplane) Fill(namespaces []string) (entries, buckets int, err error) {
	for _, ns := range namespaces {
		var text []byte
		err := nl.Do(ns, func() (err error) { text, err = os.ReadFile(procFile); return err })
		if errors.Is(err, fs.ErrNotExist) {
			continue // the network has just gone
		} else if err != nil {
			return 0, 0, fmt.Errorf("read the table of IPVS: %w", err)
		}
		var version string
		if _, err := fmt.Sscanf(string(text), "IP Virtual Server version %s (size=%d)", &version, &buckets); err != nil {
			return 0, 0, fmt.Errorf("read the size of the table of IPVS: %w", err)
		}
		services, err := parseProc(bytes.NewReader(text))
		if err != nil {
			return 0, 0, err
		}
		for _, dests := range services {
			for _, d := range dests {
				entries += d.conns
			}
		}
	}
	return entries, buckets, nil
}
