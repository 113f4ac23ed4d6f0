package cgroup

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Members returns the live processes of a group and of the groups below it. The error is os.ErrNotExist if there is no
// such group.
func Members(path string) ([]int, error) {
	var pids []int
	missing := os.ErrNotExist
	for _, d := range dirs(path) {
		b, err := os.ReadFile(d + "/cgroup.procs")
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		missing = nil
		for word := range strings.FieldsSeq(string(b)) {
			if pid, _ := strconv.Atoi(word); pid > 0 { // 0 is a process of another PID namespace
				pids = append(pids, pid)
			}
		}
	}
	for _, name := range List(path) {
		below, err := Members(path + "/" + name)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		pids = append(pids, below...)
	}
	slices.Sort(pids)
	return slices.Compact(pids), missing
}

// Signal sends a signal to those of the processes that are in the group, so never to a stranger that has got the number
// of one that has ended.
func Signal(path string, sig syscall.Signal, pids ...int) error {
	var held []*os.Process // each with a pidfd
	for _, pid := range pids {
		if p, err := os.FindProcess(pid); err == nil {
			defer func() { _ = p.Release() }()
			held = append(held, p)
		}
	}
	members, err := Members(path)
	for _, p := range held {
		if !slices.Contains(members, p.Pid) {
			continue
		}
		if serr := p.Signal(sig); !errors.Is(serr, os.ErrProcessDone) {
			err = errors.Join(err, serr)
		}
	}
	return err
}
