package spec

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
)

// Real-time signals as the C libraries number them for programs (signal(7)): the two
// below are the libraries' own.
const (
	sigRTMin = 34
	sigRTMax = 64
)

// linuxSignals holds Linux's signals (signal(7)). Tasks run on Linux, so these numbers also apply where the
// client's system has others, or none.
var linuxSignals = map[string]syscall.Signal{
	"SIGHUP": 1, "SIGINT": 2, "SIGQUIT": 3, "SIGILL": 4, "SIGTRAP": 5, "SIGABRT": 6, "SIGBUS": 7, "SIGFPE": 8,
	"SIGKILL": 9, "SIGUSR1": 10, "SIGSEGV": 11, "SIGUSR2": 12, "SIGPIPE": 13, "SIGALRM": 14, "SIGTERM": 15,
	"SIGSTKFLT": 16, "SIGCHLD": 17, "SIGCONT": 18, "SIGSTOP": 19, "SIGTSTP": 20, "SIGTTIN": 21, "SIGTTOU": 22,
	"SIGURG": 23, "SIGXCPU": 24, "SIGXFSZ": 25, "SIGVTALRM": 26, "SIGPROF": 27, "SIGWINCH": 28, "SIGIO": 29,
	"SIGPWR": 30, "SIGSYS": 31,
}

// otherSignals are names for signals that have another one, too (signal(7)).
var otherSignals = map[string]syscall.Signal{
	"SIGIOT": linuxSignals["SIGABRT"], "SIGCLD": linuxSignals["SIGCHLD"], "SIGPOLL": linuxSignals["SIGIO"],
}

// ParseSignal reads a signal: a name as signal(7) has them, with or without SIG, in
// capitals or small letters, also RTMIN+3 and RTMAX-2, or a number. Nothing is SIGTERM.
// Names and numbers are those of Linux on every system.
func ParseSignal(s string) (syscall.Signal, error) {
	s = strings.TrimSpace(s)
	if s == "" {
		return syscall.SIGTERM, nil
	}
	if n, err := strconv.Atoi(s); err == nil && n > 0 && n <= sigRTMax {
		return syscall.Signal(n), nil
	}
	name := signalName(s)
	if n := linuxSignals[name]; n != 0 {
		return n, nil
	}
	if n := otherSignals[name]; n != 0 {
		return n, nil
	}
	if n, ok := realTimeSignal(name); ok {
		return n, nil
	}
	return 0, fmt.Errorf("signal %q is unknown: use a name, such as SIGTERM or SIGRTMIN+3, or a number from 1 to %d", s, sigRTMax)
}

// PlainSignal reports whether builds before feature level 5 know a signal by this name, too.
func PlainSignal(s string) bool {
	if _, err := strconv.Atoi(s); s == "" || err == nil {
		return true
	}
	name := strings.ToUpper(s)
	if !strings.HasPrefix(name, "SIG") {
		name = "SIG" + name
	}
	return linuxSignals[name] != 0
}

func signalName(s string) string { return "SIG" + strings.TrimPrefix(strings.ToUpper(s), "SIG") }

// realTimeSignal reads SIGRTMIN, SIGRTMIN+N, SIGRTMAX and SIGRTMAX-N.
func realTimeSignal(name string) (syscall.Signal, bool) {
	base, sign := sigRTMin, "+"
	rest, ok := strings.CutPrefix(name, "SIGRTMIN")
	if !ok {
		if rest, ok = strings.CutPrefix(name, "SIGRTMAX"); !ok {
			return 0, false
		}
		base, sign = sigRTMax, "-"
	}
	if rest == "" {
		return syscall.Signal(base), true
	}
	digits, ok := strings.CutPrefix(rest, sign)
	n, err := strconv.ParseUint(digits, 10, 8)
	if !ok || err != nil || n > sigRTMax-sigRTMin {
		return 0, false
	}
	if sign == "-" {
		return syscall.Signal(base - int(n)), true
	}
	return syscall.Signal(base + int(n)), true
}
