package main

import (
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// daemons are the processes that run beside a load, such as agents and dockerd. Their periodic work comes in bursts. It
// takes ten times as much of a guest's core as of a real one, because the guest's clock is that much faster.
type daemons []int

// findDaemons returns all other processes. Kernel threads are not among them, because they carry WireGuard's packets.
func findDaemons() (found daemons, _ error) {
	programs, err := filepath.Glob("/proc/[0-9]*/exe")
	for _, path := range programs {
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path))) // digits
		if _, err := os.Readlink(path); err == nil && pid != os.Getpid() {
			found = append(found, pid)
		}
	}
	return found, err
}

// times returns the CPU seconds of the daemons that still run.
func (d daemons) times() map[int]float64 {
	seconds := map[int]float64{}
	for _, pid := range d {
		if t, err := cpuTime(pid); err == nil {
			seconds[pid] = t
		}
	}
	return seconds
}

// leftOut returns a probe for the rate that a load has in the time that the daemons leave it, on a single core.
// The probe adds the daemons' share of each sample to shares, in %.
func (d daemons) leftOut(load probe, shares samples) probe {
	return probe{load.columns, func(w way) ([]float64, error) {
		before, start := d.times(), time.Now()
		rate, err := load.take(w)
		if err != nil {
			return nil, err
		}
		var share float64
		elapsed := time.Since(start).Seconds()
		for pid, t := range d.times() {
			share += (t - before[pid]) / elapsed
		}
		shares.add(load.columns[0], w.name, 100*share)
		return []float64{rate[0] / (1 - share)}, nil
	}}
}
