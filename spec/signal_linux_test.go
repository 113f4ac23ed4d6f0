package spec

import (
	"maps"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSignalsMatchLinux compares the tables with the names and numbers that x/sys takes from the kernel's headers.
func TestSignalsMatchLinux(t *testing.T) {
	want := map[string]syscall.Signal{}
	for n := range syscall.Signal(sigRTMax + 1) {
		if name := unix.SignalName(n); name != "" {
			want[name] = n
		}
	}
	if !maps.Equal(linuxSignals, want) {
		t.Errorf("linuxSignals is %#v, want %#v", linuxSignals, want)
	}
	want = map[string]syscall.Signal{"SIGIOT": unix.SIGIOT, "SIGCLD": unix.SIGCLD, "SIGPOLL": unix.SIGPOLL}
	if !maps.Equal(otherSignals, want) {
		t.Errorf("otherSignals is %#v, want %#v", otherSignals, want)
	}
}
