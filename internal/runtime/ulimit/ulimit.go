// Package ulimit has the limits of getrlimit(2) that programs in containers run with.
package ulimit

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/proc"
	"github.com/shoalnet/shoal/spec"
)

// Default are the limits of a container that names none: what systemd gives to services.
// Programs that close every file they might have, or make room for each, take minutes or
// gigabytes with the limit of 1,048,576 that containerd's own unit asks for.
var Default = []string{"nofile=1024:524288"}

// resources are spec.ParseUlimit's names as the kernel numbers them, and as it calls them
// in /proc/PID/limits.
var resources = map[string]struct {
	number int
	title  string
}{
	"as": {unix.RLIMIT_AS, "Max address space"}, "core": {unix.RLIMIT_CORE, "Max core file size"}, "cpu": {unix.RLIMIT_CPU, "Max cpu time"},
	"data": {unix.RLIMIT_DATA, "Max data size"}, "fsize": {unix.RLIMIT_FSIZE, "Max file size"}, "locks": {unix.RLIMIT_LOCKS, "Max file locks"},
	"memlock": {unix.RLIMIT_MEMLOCK, "Max locked memory"}, "msgqueue": {unix.RLIMIT_MSGQUEUE, "Max msgqueue size"},
	"nice": {unix.RLIMIT_NICE, "Max nice priority"}, "nofile": {unix.RLIMIT_NOFILE, "Max open files"}, "nproc": {unix.RLIMIT_NPROC, "Max processes"},
	"rss": {unix.RLIMIT_RSS, "Max resident set"}, "rtprio": {unix.RLIMIT_RTPRIO, "Max realtime priority"}, "rttime": {unix.RLIMIT_RTTIME, "Max realtime timeout"},
	"sigpending": {unix.RLIMIT_SIGPENDING, "Max pending signals"}, "stack": {unix.RLIMIT_STACK, "Max stack size"},
}

// read returns the limits of a process by name. prlimit(2) tells those of another user's
// only to who has CAP_SYS_RESOURCE.
func read(pid int) (map[string]Limit, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/limits", pid))
	if err != nil {
		return nil, err
	}
	value := func(s string) uint64 {
		n, err := strconv.ParseUint(s, 10, 64)
		if err != nil { // unlimited
			return unix.RLIM_INFINITY
		}
		return n
	}
	out := map[string]Limit{}
	for line := range strings.Lines(string(b)) {
		for name, r := range resources {
			if rest, ok := strings.CutPrefix(line, r.title+" "); ok {
				if f := strings.Fields(rest); len(f) >= 2 {
					out[name] = Limit{name, value(f[0]), value(f[1])}
				}
			}
		}
	}
	return out, nil
}

// Limit is one limit; ^uint64(0) is none.
type Limit struct {
	Name       string
	Soft, Hard uint64
}

func (l Limit) String() string {
	n := func(v uint64) string {
		if v == unix.RLIM_INFINITY {
			return "-1"
		}
		return strconv.FormatUint(v, 10)
	}
	return l.Name + "=" + n(l.Soft) + ":" + n(l.Hard)
}

// Parse reads lists of NAME=SOFT[:HARD]. Of several limits of one name the last counts.
func Parse(lists ...[]string) ([]Limit, error) {
	var out []Limit
	at := map[string]int{}
	for _, list := range lists {
		for _, s := range list {
			name, soft, hard, err := spec.ParseUlimit(s)
			if err != nil {
				return nil, err
			}
			i, ok := at[name]
			if !ok {
				i, out = len(out), append(out, Limit{})
				at[name] = i
			}
			out[i] = Limit{name, soft, hard}
		}
	}
	return out, nil
}

// Merge is Parse of lists that were checked, as one list.
func Merge(lists ...[]string) []string {
	all, err := Parse(lists...)
	if err != nil {
		return lists[len(lists)-1]
	}
	var out []string
	for _, l := range all {
		out = append(out, l.String())
	}
	return out
}

// Bound lowers a limit to what can be given where no hard limit is above highest.
func (l Limit) Bound(highest uint64) Limit {
	l.Hard = min(l.Hard, highest)
	l.Soft = min(l.Soft, l.Hard)
	return l
}

// Highest returns the highest hard limit that what a process starts can be given: its own,
// unless it may raise that (setrlimit(2), CAP_SYS_RESOURCE). Of a process that can't be
// seen from here, 0, it is what this one could give.
func Highest(pid int, name string) uint64 {
	if pid == 0 {
		pid = os.Getpid()
	}
	own, err := read(pid)
	if err != nil {
		return unix.RLIM_INFINITY // not to be known: who starts it will say
	}
	if l, ok := own[name]; ok && !raises(pid) {
		return l.Hard
	}
	if name == "nofile" { // which nobody gets above
		b, _ := os.ReadFile("/proc/sys/fs/nr_open")
		if n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64); err == nil {
			return n
		}
	}
	return unix.RLIM_INFINITY
}

func raises(pid int) bool {
	if first, err := proc.InFirstUserNamespace(strconv.Itoa(pid)); err != nil || !first {
		return false // a capability in another user namespace raises no limit
	}
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	for l := range strings.Lines(string(b)) {
		if set, ok := strings.CutPrefix(l, "CapEff:"); ok {
			n, err := strconv.ParseUint(strings.TrimSpace(set), 16, 64)
			return err == nil && n&(1<<unix.CAP_SYS_RESOURCE) != 0
		}
	}
	return false
}

// Of returns the limits of a process, with the soft ones of wanted, where it has named
// them: a program may have changed its own.
func Of(pid int, wanted []string) ([]Limit, error) {
	named, err := Parse(wanted)
	if err != nil {
		return nil, err
	}
	all, err := read(pid)
	if err != nil {
		return nil, fmt.Errorf("limits of process %d: %w", pid, err)
	}
	for _, n := range named {
		if is, ok := all[n.Name]; ok {
			is.Soft = min(n.Soft, is.Hard)
			all[n.Name] = is
		}
	}
	return slices.Collect(maps.Values(all)), nil
}

// Allow raises this process's hard limits to those of limits, as far as it may, so that
// what it starts can Set them without the capability.
func Allow(limits []Limit) {
	for _, l := range limits {
		var own unix.Rlimit
		if unix.Getrlimit(resources[l.Name].number, &own) == nil && own.Max < l.Hard {
			own.Max = l.Hard
			_ = unix.Setrlimit(resources[l.Name].number, &own)
		}
	}
}

// Set gives this process limits, and so what it starts; where it may not have one, the
// highest that it may.
func Set(limits []Limit) error {
	var errs []error
	for _, l := range limits {
		var own unix.Rlimit
		if err := unix.Getrlimit(resources[l.Name].number, &own); err != nil {
			errs = append(errs, fmt.Errorf("limit %s: %w", l.Name, err))
			continue
		}
		b := l.Bound(own.Max)
		if err := unix.Setrlimit(resources[l.Name].number, &unix.Rlimit{Cur: b.Soft, Max: b.Hard}); err != nil {
			errs = append(errs, fmt.Errorf("limit %s: %w", b, err))
		}
	}
	return errors.Join(errs...)
}
