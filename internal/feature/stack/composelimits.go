package stack

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"

	"github.com/docker/go-units"
)

// defaultCPUPeriod is the kernel's period for cpu_quota, in microseconds.
const defaultCPUPeriod = 100000

// limits moves the limits of a single container under deploy.resources. As in Compose, a value that is there wins.
func (p *project) limits(name string, s map[string]any) error {
	numbers := map[string]float64{}
	for _, key := range []string{"cpus", "cpu_quota", "cpu_period", "pids_limit", "mem_limit", "mem_reservation"} {
		if s[key] == nil {
			continue
		}
		text, want := fmt.Sprint(s[key]), "a number"
		n, err := strconv.ParseFloat(text, 64)
		if err != nil && (key == "mem_limit" || key == "mem_reservation") {
			var size int64
			size, err = units.RAMInBytes(text)
			n, want = float64(size), "a size like 512m"
		}
		if err != nil || !(n < 1<<62) { // also not a number
			return errors.New(p.about(name, key, "%s is %.80q: use %s", key, text, want))
		}
		numbers[key] = max(n, 0) // 0 and -1 mean no limit
		delete(s, key)
	}
	set := func(section, key string, n float64, value any) {
		if n == 0 {
			return
		}
		m := below(s, "deploy", "resources", section)
		m[key] = cmp.Or(m[key], value)
	}
	decimal := func(n float64) string { return strconv.FormatFloat(n, 'f', -1, 64) }
	cpus := cmp.Or(numbers["cpus"], numbers["cpu_quota"]/cmp.Or(numbers["cpu_period"], defaultCPUPeriod))
	set("limits", "cpus", cpus, decimal(cpus))
	set("limits", "pids", numbers["pids_limit"], int(numbers["pids_limit"]))
	set("limits", "memory", numbers["mem_limit"], decimal(numbers["mem_limit"]))
	set("reservations", "memory", numbers["mem_reservation"], decimal(numbers["mem_reservation"]))
	return nil
}
